name: ci
env:
  TAG: ${{ matrix.tag }}
defaults: {image: debian}
steps:
  - name: a
    matrix: {cc: [gcc, clang]}
    run: |
      echo start
      make CC=${{ matrix.cx }}
    env: {TAG: "1"}
  - name: b
    matrix: {tag: [1]}
    image: debian:${{ matrix.tag
    run: echo ${{ matrix.tag | nope }}
