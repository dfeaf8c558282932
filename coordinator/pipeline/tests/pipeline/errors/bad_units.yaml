name: ci
defaults:
  image: debian
  timeout: 2w
steps:
  - name: a
    timeout: "90"
    run: make
  - name: b
    run: make
    resources: {memory: 2GB, cpus: 0}
  - name: c
    timeout: 30d
    resources: {memory: 1MiB}
    run: make
