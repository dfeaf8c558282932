name: ci
steps:
  - name: a
    image: “debian”
    command: [“make”, test]
  - name: b
    image: debian
    run: “make test”
