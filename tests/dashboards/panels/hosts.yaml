title: Longshore / Hosts
about: Each worker, its Docker Engine and that Engine's disk.
variables:
  host: {series: longshore_worker_slots, label: instance}
rows:
  Which hosts take no steps?:
    - - title: Workers that answer
        about: Workers whose metrics Prometheus can read.
        type: stat
        unit: short
        alarm_below: 1
        queries:
          workers: count(longshore_worker_slots{instance=~"$host"}) or vector(0)
      - title: Without their Engine
        about: Workers whose Docker Engine does not answer.
        type: stat
        unit: short
        alarm: 1
        queries:
          workers: sum(1 - longshore_worker_engine_reachable{instance=~"$host"})
      - title: Without RabbitMQ
        about: Workers that have no connection to the broker.
        type: stat
        unit: short
        alarm: 1
        queries:
          workers: sum(1 - longshore_worker_broker_connected{instance=~"$host"})
      - title: With a full disk
        about: Workers whose Engine has less than 1 GiB and less than 3% free.
        type: stat
        unit: short
        alarm: 1
        queries:
          workers: sum(longshore_worker_disk_full{instance=~"$host"})
    - - title: Faults
        about: Which hosts lack their Engine, RabbitMQ, disk or a good token, and so take no steps.
        unit: short
        stacked: true
        queries:
          "{{instance}}": >-
            2 - longshore_worker_engine_reachable{instance=~"$host"} - longshore_worker_broker_connected
            + longshore_worker_disk_full
            + (longshore_worker_token_refused or 0 * longshore_worker_disk_full)
      - title: Free slots
        about: A host that is drained, lacks its Engine or has a full disk has none.
        unit: short
        stacked: true
        queries:
          "{{instance}}": longshore_worker_slots_free{instance=~"$host"}
      - title: Attempts ended per minute
        about: A host that ends fewer than the others of its pool is slow or stuck.
        unit: short
        stacked: true
        queries:
          "{{instance}}": 60 * sum by (instance) (rate(longshore_worker_steps_total{instance=~"$host"}[$r]))
  Are the Engines well?:
    - - title: Commit time, 95th percentile
        about: How long each Engine takes to save a step's files.
        unit: s
        alarm: 30
        queries:
          "{{instance}}": p95(longshore_worker_commit_seconds{instance=~"$host"}) by (instance)
      - title: Calls retried per minute, by operation
        about: Calls that an Engine refused or did not answer, which should be none.
        unit: short
        stacked: true
        queries:
          "{{operation}}": 60 * sum by (operation) (rate(longshore_worker_retries_total{instance=~"$host"}[$r]))
      - title: Calls retried per minute, by host
        about: The same calls, by the host on which they failed.
        unit: short
        stacked: true
        queries:
          "{{instance}}": 60 * sum by (instance) (rate(longshore_worker_retries_total{instance=~"$host"}[$r]))
    - - title: Wait in line for the Engine, 95th percentile
        about: A worker limits its calls to what its Engine can handle, and the others wait.
        unit: s
        warn: 10
        queries:
          "{{gate}}": p95(longshore_worker_gate_wait_seconds{instance=~"$host"}) by (gate)
      - title: Calls allowed at once
        about: The sum of those limits, which follow the number of each host's CPUs.
        unit: short
        queries:
          "{{gate}}": sum by (gate) (longshore_worker_gate_limit{instance=~"$host"})
      - title: Kept ready for later steps
        about: Parked containers and free network namespaces let a step start sooner.
        unit: short
        queries:
          parked containers: sum(longshore_worker_parked{instance=~"$host"})
          network namespaces: sum(longshore_worker_namespaces{instance=~"$host", state="free"})
  Is there room on the disks?:
    - - title: Engine's disk in use
        about: Above its high mark, by default 90%, a worker removes snapshots that no run needs.
        unit: percentunit
        max: 1
        alarm: 0.9
        queries:
          "{{instance}}": >-
            sum by (instance) (longshore_worker_disk_bytes{instance=~"$host", state="used"})
            / sum by (instance) (longshore_worker_disk_bytes)
      - title: Engine's disk free
        about: A worker that cannot see its Engine's data directory is missing here.
        unit: decbytes
        queries:
          "{{instance}}": >-
            longshore_worker_disk_bytes{instance=~"$host", state="free"}
            and on (instance) longshore_worker_disk_bytes{state="used"} > 0
      - title: Snapshots evicted per minute
        about: Steady evictions mean that the disk is too small for the cache.
        unit: short
        stacked: true
        queries:
          "{{instance}}": 60 * rate(longshore_worker_evictions_total{instance=~"$host"}[$r])
    - - title: Output on the workers' disks
        about: It stays there until its step is settled, so it grows while the coordinator is away.
        unit: decbytes
        stacked: true
        queries:
          "{{instance}}": longshore_worker_spool_bytes{instance=~"$host"}
      - title: Snapshots moved between hosts
        about: Layers that idle hosts fetch so that a step's children need not wait for its host.
        unit: Bps
        queries:
          "{{direction}}": sum by (direction) (rate(longshore_worker_transfer_bytes_total{instance=~"$host"}[$r]))
  Do hosts have the images that they need?:
    - - title: Images pulled per minute
        about: Pulls should be spread over the hosts, and stop once each image is on one of them.
        unit: short
        stacked: true
        queries:
          "{{instance}}": 60 * rate(longshore_worker_image_downloads_total{instance=~"$host"}[$r])
      - title: Image hits
        about: The share of starts from an image that did not cost a pull.
        unit: percentunit
        max: 1
        queries:
          hits: >-
            clamp_min(1 - sum(rate(longshore_worker_image_downloads_total{instance=~"$host"}[$r]))
            / (sum(rate(longshore_worker_image_pulls_total{instance=~"$host"}[$r])) > 0), 0)
      - title: Wait for an image, 95th percentile
        about: How long a host took to find an image or to pull it.
        unit: s
        queries:
          "{{instance}}": p95(longshore_worker_image_wait_seconds{instance=~"$host"}) by (instance)
