name: ci
env:
  LANG: C
defaults:
  image: debian:bookworm
  timeout: 10m
  env: {LANG: C.UTF-8}
  resources: {memory: 1GiB, pids: 100}
steps:
  - name: package
    from: build[cc=gcc]
    needs: [test, lint]
    run: make dist
    exclusive: true
    snapshot: always
  - name: lint
    command: [shellcheck, configure]
    keep_going: true
  - name: configure
    sources: [{path: src, target: /src}]
    workdir: /src
    run: ./configure
  - name: build
    from: configure
    matrix: {cc: [gcc, clang]}
    run: make CC=${{ matrix.cc }}
    cache: {key: "build-${{ matrix.cc }}"}
    resources: {memory: 2GiB}
  - name: test
    from: build
    matrix:
      cc: [gcc, clang]
      py: [3.10, "3.9"]
    env: {PYTHON: "python${{ matrix.py }}", JOBS: 4}
    run: make check
    output_max: 200MiB
    retry: {max: 2, on: [75, oom_killed], backoff: 30s}
    network: bridge
    user: 1000
    pool: big
