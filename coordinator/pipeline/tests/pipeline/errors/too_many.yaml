name: ci
defaults: {image: debian}
steps:
  - name: a
    run: make
    matrix:
      a: &ten [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
      b: *ten
      c: *ten
      d: *ten
      e: *ten
