name: ci
defaults: {image: debian}
steps:
  - name: a
    matrix: {cc: [gcc, clang]}
    cache: {key: build}
    run: make
