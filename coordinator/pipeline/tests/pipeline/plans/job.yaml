name: job
parameters:
  channel: {default: beta, options: [beta, stable]}
concurrency: {group: "job-${{ parameters.channel }}", cancel: true}
defaults: {image: debian}
steps:
  - name: build
    image: {build: ./docker, file: ci.Dockerfile, args: {V: 1}, target: tools, name: tools}
    caches: [{path: /root/.cargo, key: cargo, exclusive: true}]
    resources: {shm: 1GiB, tmpfs: {/tmp: 64MiB}, ulimits: {nofile: 4096, core: unlimited}}
    outputs: [dist/]
    run: make
  - name: test
    image: tools
    matrix: {dir: "${{ steps.build.dirs }}"}
    services:
      - {name: db, image: "postgres:15", env: {A: b}, ready: {port: 5432, timeout: 30s}}
    outputs: ["reports/*.xml"]
    command: [test, "${{ matrix.dir }}"]
  - name: publish
    when: outcome("test") == "passed" and parameters.channel == "beta"
    inputs: [{from: build, path: dist/, target: /app}]
    secrets: [TOKEN, {name: KEY, file: /run/secrets/key}]
    env: {VERSION: "v${{ steps.build.version }}"}
    entrypoint: true
  - name: logs
    when: failed
    run: upload
