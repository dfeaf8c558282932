# Each child has its parent's file, and none of a sibling.
name: fan-out
steps:
  - name: parent
    image: busybox:latest
    cache: true
    run: mkdir /work; touch /work/parent
  - name: child
    from: parent
    matrix: {n: [1, 2, 3, 4]}
    run: |
      touch /work/${{ matrix.n }}
      echo "files=$(ls /work | xargs)" >>"$LONGSHORE_OUTPUT"
