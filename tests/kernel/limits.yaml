# Two containers. Each starts with one set of limits, and then gets others: all at once, and one at a time.
name: limits
defaults: {image: "busybox:latest", workdir: /sys/fs/cgroup}
steps:
  - name: none-new
    run: &report echo "limits=$(cat pids.max memory.max memory.swap.max cpu.max | xargs)" >>"$LONGSHORE_OUTPUT"
  - {name: tight-reused, from: none-new, run: *report, resources: &tight {pids: 20, memory: 64MiB, cpus: 0.5}}
  - {name: more-pids, from: tight-reused, run: *report, resources: {pids: 5000, memory: 64MiB, cpus: 0.5}}
  - {name: more-memory, from: more-pids, run: *report, resources: {pids: 5000, memory: 128MiB, cpus: 0.5}}
  - {name: more-cpus, from: more-memory, run: *report, resources: {pids: 5000, memory: 128MiB, cpus: 0.755}}
  - {name: only-memory, from: more-cpus, run: *report, resources: {memory: 128MiB}}

  - {name: tight-new, run: *report, resources: *tight}
  - {name: none-reused, from: tight-new, run: *report}
