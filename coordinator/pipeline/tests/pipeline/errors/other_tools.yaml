name: ci
image: debian
exclusive: true
jobs: {}
defaults:
  image: debian
  exclusive: true
  steps: []
steps:
  - name: a
    commands: [make, make test]
  - name: b
    run: [make, make test]
  - name: c
    command: make test
  - name: d
    command: |
      make
      make test
  - name: e
    run: make
    working-directory: /src
    depends_on: [a]
    environment: {A: b}
    timeout-minutes: 5
    memory: 2GiB
    needs: "a, b"
