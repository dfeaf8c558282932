# Less to write: shared settings, a matrix with exceptions, and a step that inherits it.
name: defaults
defaults:
  image: busybox:latest
  workdir: /app
  # `caches`, `secrets` and `services` can stand here too.
  sources:
    - {path: app, target: /app}
steps:
  - name: build
    matrix:
      os: [linux, bsd]
      arch: [amd64, arm64]
      exclude:
        - {os: bsd, arch: arm64}
      include:
        - {os: linux, arch: riscv64}
    run: ./greet ${{ matrix.os }}-${{ matrix.arch }} > built

  # One instance for each of `build`, with its values and its files.
  - name: test
    from: build
    run: grep ${{ matrix.os }}-${{ matrix.arch }} built
