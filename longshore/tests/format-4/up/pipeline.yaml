name: shared
steps:
  - name: build
    image: longshore-test/busybox:latest
    cache: true
    outputs: [/built]
    # Long enough for a sealed part of the log, which is among the blobs.
    run: yes 'a line of the log' | head -n 200000; echo built | tee /built
