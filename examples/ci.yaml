# The CI of a real project: pg8000, a Postgres driver from PyPI. Builds its wheel, tests that against Postgres, collects
# the JUnit reports, and publishes an image. The same file runs on this machine and on a fleet:
#
#   REGISTRY_PASSWORD=... longshore run examples/ci.yaml --set registry=HOST:PORT
#   longshore get last reports -o reports
#
# With `--set datestyle=German` some of its tests fail. Then nothing is published, and `failure-logs` runs.
name: ci
parameters:
  version: {default: 1.31.8}
  registry: {description: "HOST:PORT of a local registry, as containers reach it"}
  repository: {default: pg8000}
  user: {default: ci, description: the user at that registry}
  base: {default: "python:3.15-slim", description: what the published image is built on}
  pip_options: {default: "", description: "such as --index-url URL"}
  datestyle: {default: ISO, description: a setting of Postgres}
defaults:
  image: python:3.15-slim
  workdir: /work
  timeout: 10m
steps:
  - name: build
    network: bridge
    caches:
      - {path: /root/.cache/pip, key: pip}
    env:
      OPTIONS: ${{ parameters.pip_options }}
    run: |
      pip download $OPTIONS --no-deps --no-binary pg8000 pg8000==${{ parameters.version }}
      tar -xzf pg8000-*.tar.gz --strip-components 1
      pip wheel $OPTIONS --wheel-dir dist .
      pip install --no-index --target site dist/*.whl
      pip install $OPTIONS 'pytest<9' pytest-mock pytz dist/*.whl
      echo "version=$(ls dist/pg8000-* | cut -d- -f2)" >> "$LONGSHORE_OUTPUT"
    outputs: [dist/, site/]

  # Each instance has a Postgres of its own, and no other network.
  - name: test
    from: build
    matrix:
      suite: [copy, prepared_statement, typeconversion]
    keep_going: true
    services:
      - name: db
        image: {build: ci-postgres}
        env: {POSTGRES_PASSWORD: pw}
        command: [postgres, -c, fsync=off, -c, "datestyle=${{ parameters.datestyle }}"]
        ready: {command: pg_isready --host 127.0.0.1}
    env:
      PGHOST: db
      PGPASSWORD: pw
    run: python -m pytest -q --tb=line --junitxml junit.xml test/native/test_${{ matrix.suite }}.py
    outputs: [junit.xml]

  - name: reports
    needs: [test]
    when: always
    inputs:
      - {from: test, path: junit.xml, target: /work}
    run: grep -o 'errors="[0-9]*" failures="[0-9]*" skipped="[0-9]*" tests="[0-9]*"' */junit.xml
    outputs: ["*/junit.xml"]

  # crane adds a layer to an image without a Docker Engine, so this needs no privileges.
  - name: publish
    needs: [test]
    image: alpine/crane:latest
    network: bridge
    inputs:
      - {from: build, path: site/, target: /work/app}
    secrets: [REGISTRY_PASSWORD]
    # The login writes the password to a file. In memory, no disk and no snapshot gets it.
    resources:
      tmpfs: {/root/.docker: 1MiB}
    env:
      REGISTRY: ${{ parameters.registry }}
      VERSION: ${{ steps.build.version }}
    run: |
      echo "$REGISTRY_PASSWORD" | crane auth login "$REGISTRY" --username ${{ parameters.user }} --password-stdin
      tar -cf app.tar app
      crane mutate ${{ parameters.base }} --append app.tar --env PYTHONPATH=/app \
        --tag "$REGISTRY/${{ parameters.repository }}:$VERSION"

  # `longshore get last failure-logs` downloads what the databases said.
  - name: failure-logs
    needs: [test]
    when: failed
    inputs:
      - {from: test, path: .services/db.log, target: /work}
    run: tar -czvf logs.tar.gz */db.log
    outputs: [logs.tar.gz]
