title: Longshore / Fleet
about: Whether steps wait, and whether workers, RabbitMQ or the coordinator are the reason.
variables:
  pool: {series: longshore_pool_oldest_wait_seconds, label: pool}
  broker: {series: rabbitmq_identity_info, label: instance}
rows:
  Do steps wait?:
    - - title: The oldest step has waited
        about: How long the oldest ready step of each pool has been waiting for a worker, right now.
        type: stat
        unit: s
        warn: 30
        alarm: 60
        queries: &oldest
          "{{pool}}": max by (pool) (leader(longshore_pool_oldest_wait_seconds{pool=~"$pool"}))
    - - title: Wait of the oldest step
        about: A line that only rises is a pool in which no worker takes steps.
        unit: s
        alarm: 60
        queries: *oldest
      - title: Wait for a worker, 95th percentile
        about: From ready until a worker claimed the step, so steps that still wait are not in it.
        unit: s
        alarm: 60
        queries:
          "{{pool}}": p95(longshore_pool_wait_seconds{pool=~"$pool"}) by (pool)
      - title: Time to start, 95th percentile
        about: From the claim until the command ran, with pulling the image and copying sources.
        unit: s
        warn: 30
        queries:
          "{{pool}}": p95(longshore_pool_start_seconds{pool=~"$pool"}) by (pool)
    - - title: Steps by their wait for a worker
        about: How many steps of the chosen pools waited how long.
        type: heatmap
        unit: s
        queries:
          "{{le}}": sum by (le) (increase(longshore_pool_wait_seconds_bucket{pool=~"$pool"}[$r]))
      - title: Steps by their time to start
        about: How many steps of the chosen pools took how long from the claim to the command.
        type: heatmap
        unit: s
        queries:
          "{{le}}": sum by (le) (increase(longshore_pool_start_seconds_bucket{pool=~"$pool"}[$r]))
  Are there enough workers?:
    - - title: Steps held back
        about: Ready steps that the coordinator keeps until their pool's queue has room.
        unit: short
        queries:
          "{{pool}}": max by (pool) (leader(longshore_steps_ready{pool=~"$pool"}))
      - title: Slots in use
        about: The share of a pool's slots that are busy, drained, or on a host without Engine or disk.
        unit: percentunit
        max: 1
        queries:
          "{{pool}}": >-
            sum by (pool) (leader(longshore_pool_slots{pool=~"$pool", state="busy"}))
            / sum by (pool) (leader(longshore_pool_slots{pool=~"$pool"}))
      - title: Workers
        about: A worker is lost when it was silent for a whole lease, and its steps then run elsewhere.
        unit: short
        colors: {alive: green, lost: red}
        queries:
          "{{state}}": max by (state) (leader(longshore_workers{state!="left"}))
  Does RabbitMQ keep up?:
    - - title: Messages in queues
        about: All queues of the broker, from its plugin rabbitmq_prometheus like the rest of this row.
        unit: short
        queries:
          waiting: sum(rabbitmq_queue_messages_ready{instance=~"$broker"})
          delivered, not acknowledged: sum(rabbitmq_queue_messages_unacked{instance=~"$broker"})
      - title: Messages per second
        about: Heartbeats flow in an idle fleet too, so zero means an alarm or no connections.
        unit: short
        queries:
          received: sum(rate(rabbitmq_global_messages_received_total{instance=~"$broker"}[$r]))
          delivered: sum(rate(rabbitmq_global_messages_delivered_total{instance=~"$broker"}[$r]))
      - title: Connections
        about: A drop means that coordinators or workers have lost the broker.
        unit: short
        queries:
          "{{instance}}": rabbitmq_connections{instance=~"$broker"}
    - - title: Alarms
        about: While an alarm is at 1, RabbitMQ accepts no messages and the fleet stands still.
        unit: short
        alarm: 1
        queries:
          memory: max(rabbitmq_alarms_memory_used_watermark{instance=~"$broker"})
          disk: max(rabbitmq_alarms_free_disk_space_watermark{instance=~"$broker"})
      - title: Memory, as a share of its limit
        about: At 100% the memory alarm begins.
        unit: percentunit
        max: 1
        warn: 0.8
        queries:
          "{{instance}}": >-
            rabbitmq_process_resident_memory_bytes{instance=~"$broker"} / rabbitmq_resident_memory_limit_bytes
      - title: Free disk above its limit
        about: At zero the disk alarm begins.
        unit: decbytes
        queries:
          "{{instance}}": >-
            rabbitmq_disk_space_available_bytes{instance=~"$broker"} - rabbitmq_disk_space_available_limit_bytes
  Does the coordinator keep up?:
    - - title: Who leads
        about: Exactly one coordinator should be at 1, and the others are standbys.
        unit: short
        stacked: true
        queries:
          "{{instance}}": longshore_leader
      - title: Time of a database transaction
        about: Every decision waits for one, so a slow database slows every step.
        unit: s
        warn: 0.5
        queries:
          median: p50(longshore_store_commit_seconds)
          99th percentile: p99(longshore_store_commit_seconds)
      - title: Messages that wait for RabbitMQ
        about: The leader has saved them, and the broker has not confirmed them yet.
        unit: short
        alarm: 1000
        queries:
          outbox: max(leader(longshore_outbox_rows))
    - - title: Leader connected to RabbitMQ
        about: At 0 no step is dispatched and no result arrives.
        unit: short
        alarm_below: 1
        queries:
          connected: min(leader(longshore_broker_connected))
      - title: Unreadable messages per minute
        about: They go to the dead letters, and often mean that two versions share a prefix.
        unit: short
        queries:
          "{{queue}}": 60 * sum by (queue) (rate(longshore_dead_letters_total[$r]))
      - title: Stale messages per minute
        about: Dropped because their sender was replaced, which is normal after a lost worker or leader.
        unit: short
        queries:
          by the coordinator: 60 * sum(rate(longshore_fenced_total[$r]))
          by workers: 60 * sum(rate(longshore_worker_fenced_total[$r]))
  Do sandboxes end as they should?:
    - - title: Sandboxes
        about: Spares are started in advance, and paused ones hold memory until another needs it.
        unit: short
        stacked: true
        queries:
          "{{state}}": max by (state) (leader(longshore_sandboxes))
      - title: Sandboxes that end per minute
        about: Those that are lost are the fleet's fault, and the failed ones have hit a limit.
        unit: short
        colors: {lost: red}
        queries:
          "{{cause}}": 60 * sum by (cause) (rate(longshore_sandboxes_ended_total[$r]))
  Do the jobs of Actions workflows get runners?:
    - - title: Queued jobs
        about: The page of a repository says why each of its jobs waits.
        unit: short
        queries:
          jobs: sum(leader(longshore_runner_jobs_queued)) or vector(0)
      - title: Longest wait for a runner
        about: Jobs whose labels the fleet does not serve are not counted.
        unit: s
        alarm: 120
        queries:
          wait: max(leader(longshore_runner_oldest_wait_seconds)) or vector(0)
      - title: Jobs that end per minute
        about: A job is lost if its runner died before it reported a result.
        unit: short
        colors: {lost: red}
        queries:
          "{{result}}": 60 * sum by (result) (rate(longshore_runner_jobs_total[$r]))
