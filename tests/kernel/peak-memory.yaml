# All in one container. The supervisor reads the memory every 100 ms, so each step holds its own for a second.
name: peak-memory
steps:
  - name: processes
    image: busybox:latest
    run: |
      # Each dd has its 40 MiB once it writes, and then blocks on the pipe.
      for n in 1 2 3; do
        mkfifo /$n
        dd if=/dev/zero bs=40M count=1 | { head -c1 >/$n; tail -f /dev/null; } &
      done
      cat /1 /2 /3 >/dev/null
      sleep 1
  - name: page-cache
    from: processes
    run: |
      dd if=/dev/zero of=/large bs=1M count=100
      sleep 1
      echo "cached=$(sed -n 's/^file //p' /sys/fs/cgroup/memory.stat)" >>"$LONGSHORE_OUTPUT"
  - name: shm
    from: page-cache
    run: dd if=/dev/zero of=/dev/shm/large bs=1M count=50
  - name: idle
    from: shm
    run: sleep 1
