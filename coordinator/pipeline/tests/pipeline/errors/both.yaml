name: ci
steps:
  - name: a
    image: debian
    run: make
    command: [make]
  - name: b
    image: debian
    from: a
    command: [make, check]
    shell: [bash]
