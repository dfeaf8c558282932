name: p
defaults: {image: debian}
steps:
  - name: a
    caches: [{path: ~/.cargo}, {path: /}]
    run: x
  - name: b
    caches: [{path: /a, key: k}, {path: /b, key: k}]
    run: x
  - name: c
    resources:
      shm: 1KiB
      tmpfs: {/dev/x: 1GiB}
      ulimits: {files: 10, nofile: lots}
    run: x
