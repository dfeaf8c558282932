title: Longshore / Limits
about: How close the leader's writer, the database and RabbitMQ are to their limits, from Longshore's own measurements.
variables: {}
rows:
  How much room is left?:
    - - title: Writer works
        about: The writer is one thread, so it cannot work more than 100% of the time.
        type: stat
        unit: percentunit
        warn: 0.5
        alarm: 0.7
        queries:
          writer: sum(rate(longshore_writer_busy_seconds_sum{part="core"}[$r]))
      - title: Mean transaction
        about: A leader that cannot commit for 3 s stops leading.
        type: stat
        unit: s
        warn: 0.1
        alarm: 0.5
        queries:
          database: mean(longshore_store_commit_seconds) or vector(0)
      - title: Mean confirmation
        about: Every job waits this long for RabbitMQ before a worker can take it.
        type: stat
        unit: s
        warn: 0.1
        alarm: 0.5
        queries:
          broker: mean(longshore_broker_confirm_seconds) or vector(0)
      - title: Backlog
        about: Results and output that wait for the leader, in messages.
        type: stat
        unit: short
        warn: 100
        alarm: 1000
        queries:
          messages: max(leader(longshore_broker_queue_messages{queue=~"events|output"}))
  Does the writer keep up?:
    - - title: Where the writer's time goes
        about: Only its work is a limit, because waiting for the database just makes the next batch larger.
        unit: percentunit
        stacked: true
        max: 1
        queries:
          works: sum(rate(longshore_writer_busy_seconds_sum{part="core"}[$r]))
          waits for the database: sum(rate(longshore_writer_busy_seconds_sum{part="store"}[$r]))
      - title: Messages that wait for the leader
        about: A queue that keeps growing gets more messages than the writer can save.
        unit: short
        alarm: 1000
        queries:
          "{{queue}}": max by (queue) (leader(longshore_broker_queue_messages))
      - title: Delay of heartbeats
        about: Through RabbitMQ to the writer; beyond half a lease, lost workers are no longer detected.
        unit: s
        warn: 5
        queries:
          mean: mean(longshore_tick_delay_seconds)
          99th percentile: p99(longshore_tick_delay_seconds)
    - - title: Inputs per second
        about: Messages from workers, requests, and results of the leader's own tasks.
        unit: short
        queries:
          inputs: sum(rate(longshore_store_batch_inputs_sum[$r]))
          transactions: sum(rate(longshore_store_batch_inputs_count[$r]))
      - title: Steps per second
        about: Steps that have reached their final outcome, including rows and sandboxes.
        unit: short
        queries:
          steps: sum(rate(longshore_steps_total[$r]))
      - title: Output stored
        about: What the commands of all steps print.
        unit: Bps
        queries:
          output: sum(rate(longshore_output_bytes_total[$r]))
  Does the database keep up?:
    - - title: Time of a transaction
        about: If it grows while the inputs per second do not, the database or its disk has become slower.
        unit: s
        alarm: 0.5
        queries:
          mean: mean(longshore_store_commit_seconds)
          99th percentile: p99(longshore_store_commit_seconds)
      - title: Connections for reading in use
        about: The leader's API, web UI and cleanup share them, and the writer has its own.
        unit: percentunit
        max: 1
        warn: 0.8
        queries:
          in use: >-
            sum(leader(longshore_store_readers{state="busy"})) / sum(leader(longshore_store_readers))
      - title: Wait for a connection
        about: Each page and each request to the leader waits this long before its query begins.
        unit: s
        alarm: 0.5
        queries:
          mean: mean(longshore_store_reader_wait_seconds)
  Does RabbitMQ keep up?:
    - - title: Time until RabbitMQ confirms
        about: RabbitMQ confirms a job once most of its nodes have it on disk, and never during an alarm.
        unit: s
        alarm: 0.5
        queries:
          mean: mean(longshore_broker_confirm_seconds)
          99th percentile: p99(longshore_broker_confirm_seconds)
      - title: Messages that wait for RabbitMQ
        about: The leader has saved them, and the broker has not confirmed them yet.
        unit: short
        alarm: 1000
        queries:
          outbox: max(leader(longshore_outbox_rows))
