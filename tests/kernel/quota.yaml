# The step passes only if it cannot write twice the Engine's limit, which a root of the worker's own would allow.
name: quota
steps:
  - name: fills
    image: busybox:latest
    run: if dd if=/dev/zero of=/zeros bs=1M count=32; then exit 1; fi; rm /zeros
