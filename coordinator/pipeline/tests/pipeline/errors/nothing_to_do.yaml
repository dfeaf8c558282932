name: ci
steps:
  - name: a
    image: debian
  - name: b
    run: make
  - name: c
    image: debian
    command: []
  - name: d
    image: debian
    run: "  "
