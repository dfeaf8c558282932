name: ci
defaults: {image: debian}
steps:
  - name: a
    matrix: {}
    run: make
  - name: b
    matrix: {cc: []}
    run: make
  - name: c
    matrix: {cc: [gcc, gcc], "my key": [1], opt: [O2]}
    run: make
  - name: d
    needs: ["c[cc=gcc]"]
    run: make
