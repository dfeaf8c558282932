name: p
defaults: {image: debian}
steps:
  - name: a
    matrix:
      os: [linux, bsd]
      exclude: [{os: windows}, {arch: arm}]
    run: x
  - name: b
    matrix: {os: [linux], exclude: [{os: linux}]}
    run: x
  - name: c
    matrix: {os: linux}
    run: x
  - {name: list, run: x}
  - {name: each, matrix: {dir: "${{ steps.list.dirs }}"}, run: x}
  - {name: chained, from: each, run: x}
