name: ci
env: {A=B: x}
steps:
  - name: a
    image: "debian bookworm"
    workdir: src
    user: "a b"
    run: make
  - name: b
    image: ""
    workdir: /a/../b
    pool: my pool
    sources:
      - {path: /abs, target: /src}
      - {path: ., target: src}
    command: ["a\0b"]
