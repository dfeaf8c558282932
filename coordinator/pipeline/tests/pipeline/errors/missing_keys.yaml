steps:
  - image: debian
    run: make
  - name: b
    cache: {}
