name: ci
secrets: [TOKEN]
defaults: {image: debian}
steps:
  - name: a
    run: make
    outputs: [dist/]
    services: {db: postgres}
  - name: b
    run: make
    cache: {key: k, paths: [target]}
  - name: c
    run: make
    cache: true
