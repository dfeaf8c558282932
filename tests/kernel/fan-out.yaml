# Each child has its parent's file, and none of a sibling.
name: fan-out
steps:
  - name: parent
    image: busybox:latest
    cache: true
    run: mkdir /work; touch /work/parent
  - name: child
    from: parent
    matrix: {n: [1, 2, 3, 4, 5, 6]}
    run: |
      touch /work/${{ matrix.n }}
      echo "files=$(ls /work | xargs)" >>"$LONGSHORE_OUTPUT"
      # A new root must be confined like the Engine's.
      echo "profile=$(cat /proc/self/attr/current)" >>"$LONGSHORE_OUTPUT"
      echo "mounts=$(cut -d ' ' -f 5,6 /proc/self/mountinfo | sort | md5sum)" >>"$LONGSHORE_OUTPUT"
