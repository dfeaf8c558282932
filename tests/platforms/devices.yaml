# For a worker with the two devices of devices.json. Each step fails unless it has as many as it asks for.
name: devices
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - {name: none, run: &none 'test "$(echo /dev/harmless*)" = "/dev/harmless*"'}
  - name: rows
    from: none
    for_each: {range: [1, 2], repeat: 3}
    resources: {gpus: "${{ row.n }}"}
    env: {WANTED: "${{ row.n }}"}
    run: |
      set -- /dev/harmless*
      test $# = "$WANTED"
      for device; do test "$(head -c 3 "$device" | wc -c)" = 3; done
  - {name: child, from: rows, run: *none}
