name: ci
defaults: {image: debian}
steps:
  - name: build
    matrix: {cc: [gcc, clang], opt: [0, 2]}
    run: make
  - name: test
    from: build
    run: make check
  - name: bench
    from: build
    matrix: {cc: [gcc, icc], opt: [0, 2]}
    run: make bench
  - name: lint
    from: build[cc=gcc,opt=3]
    run: make lint
