name: ci/main
defaults: {image: debian}
steps:
  - name: build/all
    run: make
  - name: ""
    run: make
  - name: Test ${{ matrix.cc }}
    matrix: {cc: [gcc]}
    run: make
  - name: "te\u202Est"
    run: make
  - name: Lint *
    run: make
