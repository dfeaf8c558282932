# What .ci/run does, with its suites side by side. A test keeps the two equal.
# Most suites start Docker Engines, so their workers need `--allow-privileged`.
name: ci
on:
  push: {branches: [main]}
  pull_request:
timeout: 90m
concurrency: {group: "ci-${{ event.name }}-${{ event.ref }}", cancel: true}
statuses: steps
# The binary names its commit.
checkout: {history: true}
env: {CARGO_INCREMENTAL: "0", CARGO_PROFILE_DEV_DEBUG: "false"}
defaults:
  sources: [{path: ., target: /src}]
  workdir: /src
  network: bridge
  timeout: 90m
  keep_going: true

steps:
  - name: lint
    image: {build: .longshore}
    caches: [{path: /usr/local/cargo/registry}]
    run: make lint

  - name: suite
    matrix:
      suite:
        test: {make: test}
        dashboards: {make: test-dashboards}
        forge-short: {make: test-forge TIER=short}
        fleet-short: {make: test-fleet TIER=short}
        web-short: {make: test-web TIER=short}
        security-short: {make: test-security TIER=short}
        runners-short: {make: test-runners TIER=short}
        docker-short: {make: test-docker TIER=short}
        init-short: {make: test-init TIER=short}
        scores-short: {make: test-scores TIER=short}
        hosts-short: {make: test-hosts TIER=short}
    image: docker:cli
    services:
      - name: docker
        image: docker:dind
        privileged: true
        command: [dockerd, "--host=tcp://127.0.0.1:2375"]
        ready: {http: "http://docker:2375/_ping"}
    env: {DOCKER_HOST: "tcp://docker:2375", SUITE: "${{ matrix.make }}"}
    reports: {junit: reports/*.xml}
    # A step is never privileged, so the suite runs in a container of that Engine. Its own Engines keep their layers
    # in the volume, since overlay2 does not work on overlay2.
    run: |
      docker build --tag toolchains .longshore
      docker create --name suite --privileged --init --volume /src/target --workdir /src \
        --env CARGO_INCREMENTAL --env CARGO_PROFILE_DEV_DEBUG \
        --env PYTEST_ADDOPTS=--junitxml=/src/target/pytest.xml toolchains make $SUITE
      docker cp . suite:/src
      docker start --attach suite || status=$?
      mkdir reports
      for report in nextest/default/junit.xml pytest.xml; do docker cp "suite:/src/target/$report" reports || true; done
      exit "${status:-0}"
