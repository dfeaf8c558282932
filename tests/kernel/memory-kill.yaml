# The kernel kills a process, and systemd leaves its container alone. The next step gets another cgroup.
name: memory-kill
defaults: {resources: {memory: 32MiB}, keep_going: true}
steps:
  - name: killed
    image: busybox:latest
    run: dd if=/dev/zero of=/dev/null bs=64M count=1
  - name: survives
    image: busybox:latest
    run: dd if=/dev/zero of=/dev/null bs=64M count=1 || echo "status=$?" >>"$LONGSHORE_OUTPUT"
  - name: fails
    from: survives
    run: exit 7
