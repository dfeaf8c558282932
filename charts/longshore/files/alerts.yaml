# `runbook` is a path in Longshore's repository. A standby may hold old values, so a coordinator's gauge counts only
# while it leads.
groups:
  - name: longshore
    rules:
      - alert: LongshoreStepsWait
        expr: max by (pool) (longshore_pool_oldest_wait_seconds and on (instance) longshore_leader == 1) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A step has waited {{ $value | humanizeDuration }} for a worker of the pool {{ $labels.pool }}"
          description: The pool has no worker that takes steps, or too few.
          runbook: docs/runbooks/LongshoreStepsWait.md
      - alert: LongshoreJobsQueued
        expr: max by (repository) (longshore_runner_oldest_wait_seconds and on (instance) longshore_leader == 1) > 120
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A job of {{ $labels.repository }} has waited {{ $value | humanizeDuration }} for a runner"
          description: The pool has no room, or the runners cannot start. `longshore repo show` says which.
          runbook: docs/runbooks/LongshoreJobsQueued.md
      - alert: LongshoreNoCoordinator
        expr: absent(longshore_leader == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No coordinator leads
          description: New runs are refused and no steps are dispatched. Running steps continue, and nothing is lost.
          runbook: docs/runbooks/LongshoreNoCoordinator.md
      - alert: LongshoreBrokerAway
        expr: >-
          (longshore_broker_connected and on (instance) longshore_leader == 1) == 0
          or longshore_worker_broker_connected == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no connection to RabbitMQ"
          description: It keeps trying to reconnect. Run `longshore doctor` on that host to find the cause.
          runbook: docs/runbooks/LongshoreBrokerAway.md
      - alert: LongshoreEngineAway
        expr: longshore_worker_engine_reachable == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The Docker Engine beside {{ $labels.instance }} does not answer"
          description: The worker takes no jobs until it does.
          runbook: docs/runbooks/LongshoreEngineAway.md
      - alert: LongshoreDiskFilling
        # The default of --disk-high, which the chart lowers. So it fires only if evicting snapshots does not help.
        expr: >-
          (sum by (instance) (longshore_worker_disk_bytes{state="used"})
          / sum by (instance) (longshore_worker_disk_bytes) > 0.9
          or sum by (instance) (longshore_worker_disk_inodes{state="used"})
          / sum by (instance) (longshore_worker_disk_inodes) > 0.9)
          unless on (instance) longshore_worker_disk_full == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The Engine's disk on {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
          description: The worker cannot free enough of it, and will stop taking jobs when it is nearly full.
          runbook: docs/runbooks/LongshoreDiskFilling.md
      - alert: LongshoreDiskFull
        expr: longshore_worker_disk_full == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The Engine's disk on {{ $labels.instance }} is nearly full"
          description: Less than 1 GiB and less than 3% are free. The worker takes no jobs until there is room.
          runbook: docs/runbooks/LongshoreDiskFull.md
      - alert: LongshoreTokenRefused
        expr: longshore_worker_token_refused == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The coordinator refuses the token of the worker on {{ $labels.instance }}"
          description: The token was revoked, is wrong, or lacks the scope worker. The worker takes no jobs.
          runbook: docs/runbooks/LongshoreTokenRefused.md
      - alert: LongshoreLeasesEnd
        # Rounded, because `increase` extrapolates: two leases come out as a little more than 2.
        expr: round(sum(increase(longshore_leases_ended_total[15m]))) > 2
        labels: {severity: warning}
        annotations:
          summary: The fleet loses workers
          description: More than two workers were lost within 15 minutes. The steps of these workers are retried elsewhere.
          runbook: docs/runbooks/LongshoreLeasesEnd.md
      - alert: LongshoreCommitsSlow
        # By host: the commits of a large fleet would hide those of one slow Engine.
        expr: histogram_quantile(0.95, sum by (le, instance) (rate(longshore_worker_commit_seconds_bucket[15m]))) > 30
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Docker commits on {{ $labels.instance }} take more than 30 s"
          description: Steps write much data, or the Engine's disk is slow.
          runbook: docs/runbooks/LongshoreCommitsSlow.md
      - alert: LongshoreCommitRetries
        # A share, so that it fits a fleet of any size. One commit alone is retried up to three times.
        expr: >-
          round(sum by (instance) (increase(longshore_worker_retries_total{operation="commit"}[15m]))) > 3
          > 0.1 * sum by (instance) (increase(longshore_worker_commit_seconds_count[15m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Docker commits on {{ $labels.instance }} are being retried"
          description: The Engine refuses more than one commit in ten. See the log of its daemon.
          runbook: docs/runbooks/LongshoreCommitRetries.md
      - alert: LongshoreDeadLetters
        expr: sum by (queue) (increase(longshore_dead_letters_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Messages in {{ $labels.queue }} could not be parsed"
          description: The header x-longshore-reason of each dead letter has the reason. A common one is two versions of Longshore with the same prefix.
          runbook: docs/runbooks/LongshoreDeadLetters.md
      - alert: LongshoreOutboxGrows
        expr: (longshore_outbox_rows and on (instance) longshore_leader == 1) > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The coordinator's messages wait for RabbitMQ
          description: RabbitMQ confirms messages too slowly. Check it for a memory or disk alarm first.
          runbook: docs/runbooks/LongshoreOutboxGrows.md
      - alert: LongshoreWriterBusy
        # The wait for the database does not count. Under any steady load, the writer spends the rest of its time there.
        expr: >-
          sum by (instance) (rate(longshore_writer_busy_seconds_sum{part="core"}[5m])) > 0.7
          or max by (instance)
          (longshore_broker_queue_messages{queue=~"events|output"} and on (instance) longshore_leader == 1) > 1000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The writer of {{ $labels.instance }} is close to its limit"
          description: It works more than 70% of the time, or results and output pile up in RabbitMQ.
          runbook: docs/runbooks/LongshoreWriterBusy.md
      - alert: LongshoreDatabaseSlow
        # A sixth of the time after which a leader that cannot commit stops leading.
        expr: >-
          rate(longshore_store_commit_seconds_sum[5m]) / rate(longshore_store_commit_seconds_count[5m]) > 0.5
          or rate(longshore_store_reader_wait_seconds_sum[5m])
          / rate(longshore_store_reader_wait_seconds_count[5m]) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} waits {{ $value | humanizeDuration }} for the database on average"
          description: Transactions are slow, or all connections for reading are in use.
          runbook: docs/runbooks/LongshoreDatabaseSlow.md
      - alert: LongshoreBrokerSlow
        expr: rate(longshore_broker_confirm_seconds_sum[5m]) / rate(longshore_broker_confirm_seconds_count[5m]) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "RabbitMQ takes {{ $value | humanizeDuration }} to confirm the messages of {{ $labels.instance }}"
          description: Its disks, its CPUs or its network are close to their limit.
          runbook: docs/runbooks/LongshoreBrokerSlow.md
