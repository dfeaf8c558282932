title: Longshore / Runs
about: How runs and steps end, and where their time goes.
variables: {}
rows:
  How do runs end?:
    - - title: Open runs
        about: Runs that are submitted and not settled.
        type: stat
        unit: short
        queries:
          runs: max(leader(longshore_runs_open))
      - title: Running steps
        about: Steps whose command runs right now.
        type: stat
        unit: short
        queries:
          steps: max(leader(longshore_steps_open{phase="running"}))
      - title: Runs that passed
        about: Their share of all runs that ended in the chosen time, without the cancelled ones.
        type: stat
        unit: percentunit
        queries:
          passed: >-
            sum(increase(longshore_runs_total{outcome="passed"}[$__range]))
            / sum(increase(longshore_runs_total{outcome!="cancelled"}[$__range]))
      - title: Runs that the fleet failed
        about: Runs that ended as infra in the chosen time, through no fault of their own.
        type: stat
        unit: short
        alarm: 1
        queries:
          infra: round(sum(increase(longshore_runs_total{outcome="infra"}[$__range])))
    - - title: Runs ended per minute
        about: Failed is the pipeline's own fault, and infra is the fleet's.
        unit: short
        stacked: true
        colors: &outcomes {passed: green, failed: red, infra: purple, timed_out: orange, cancelled: gray}
        queries:
          "{{outcome}}": 60 * sum by (outcome) (rate(longshore_runs_total[$r]))
      - title: Steps ended per minute
        about: Each step counts once, by the outcome of its last attempt, unless it was cancelled or skipped.
        unit: short
        stacked: true
        colors: *outcomes
        queries:
          "{{outcome}}": 60 * sum by (outcome) (rate(longshore_steps_total{outcome!~"cancelled|skipped"}[$r]))
      - title: Open steps
        about: Queued steps are in RabbitMQ, and waiting ones are not dispatched yet.
        unit: short
        stacked: true
        queries:
          "{{phase}}": max by (phase) (leader(longshore_steps_open))
  Where does the time go?:
    - - title: Time of a step by phase, 95th percentile
        about: Only exec is the command, and the other phases are what the fleet adds.
        unit: s
        queries:
          "{{phase}}": p95(longshore_worker_phase_seconds) by (phase)
      - title: Commit time by size, 95th percentile
        about: Saving a step's files takes longer with their size, and on the containerd store with the image's.
        unit: s
        alarm: 30
        queries:
          "{{size}}": p95(longshore_worker_commit_by_size_seconds) by (size)
      - title: Commits per minute
        about: Why files were saved, and how often a parked container made that needless.
        unit: short
        queries:
          "{{cause}}": 60 * sum by (cause) (rate(longshore_worker_commits_total[$r]))
          avoided: 60 * sum(rate(longshore_worker_commits_avoided_total[$r]))
  What is repeated, and what is reused?:
    - - title: Steps retried per minute
        about: A pipeline's own retry has the cause "user", and all others are the fleet's.
        unit: short
        stacked: true
        queries:
          "{{cause}}": 60 * sum by (cause) (rate(longshore_retries_total[$r]))
      - title: Parents' files found per minute
        about: A parked container is the fastest start, and lost files must be rebuilt.
        unit: short
        stacked: true
        queries:
          "{{found}}": 60 * sum by (found) (rate(longshore_worker_parents_total[$r]))
    - - title: Cache hits and rebuilds per minute
        about: A hit saves a step, and a rebuild runs one again because its files were lost.
        unit: short
        queries:
          cache hits: 60 * sum(rate(longshore_steps_cached_total[$r]))
          rebuilds: 60 * sum(rate(longshore_remakes_total[$r]))
      - title: Output stored
        about: What the commands print, as the coordinator saves it.
        unit: Bps
        stacked: true
        queries:
          "{{stream}}": sum by (stream) (rate(longshore_output_bytes_total[$r]))
