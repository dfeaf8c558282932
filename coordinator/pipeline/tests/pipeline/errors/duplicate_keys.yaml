name: ci
steps:
  - name: a
    image: debian
    run: make
    env: {A: 1, B: 2, A: 3}
    run: make all
