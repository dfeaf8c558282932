#!/usr/bin/env bash
# Uses sandboxes with E2B's Python SDK and with `longshore sandbox`, also while parts of the fleet are killed. Then
# repeats the tests with the oldest supported SDK. Arguments go to pytest. If there are any, the oldest SDK is skipped.
#
#   test-sandboxes.sh short       the tests that CI runs
#   test-sandboxes.sh harnesses   instead: Inspect, Harbor, the SDK for JavaScript, and the code interpreter
#
# Everything runs in a new network namespace: the SDK reaches only its loopback.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
# shellcheck source=scripts/lib/pytest.sh
. "$(dirname "$0")/lib/pytest.sh"

if [ "${1:-}" != --inside ]; then
    "$root/scripts/setup.sh" sandboxes
    if [ "${1:-}" = harnesses ]; then "$root/scripts/setup.sh" harnesses; fi
    again_without_network "$root/scripts/test-sandboxes.sh" "$@"
    exit
fi

shift
ip link set lo up
export DO_NOT_TRACK=1 OTEL_SDK_DISABLED=true
# Harbor's Docker mode, with which our provider is compared, needs compose, buildx and a recent Engine.
if [ "${1:-}" = harnesses ]; then
    export PATH=$cache/docker-sid:$cache/docker-plugins:$PATH
    start_services sandboxes rabbitmq,docker-1,docker-2
else
    # The Engines pull from registries on this loopback.
    start_services sandboxes rabbitmq,docker-1,docker-2 --host-network
fi
for engine in "$LONGSHORE_TEST_DOCKER_1" "$LONGSHORE_TEST_DOCKER_2"; do
    DOCKER_HOST=$engine "$root/scripts/base-image.sh" sandbox longshore-test/sandbox:latest
done
if [ "${1:-}" = harnesses ]; then
    # A host builds a Dockerfile only on the base that the run has pinned, so both need the very same image.
    docker --host "$LONGSHORE_TEST_DOCKER_1" save longshore-test/sandbox:latest |
        docker --host "$LONGSHORE_TEST_DOCKER_2" load --quiet
    export HARBOR=$cache/sandboxes-harbor/bin/harbor NODE_PATH=$cache/sandboxes-javascript/node_modules
    export INSPECT_EVALS=$cache/evals-sources/inspect_evals
    pytest_of sandboxes-inspect tests/sandboxes/with_*.py --asyncio-mode auto "${@:2}"
    [ $# -gt 1 ] || pytest_of sandboxes-interpreter tests/sandboxes/interpreter.py
else
    pytest_of sandboxes tests/sandboxes "$@"
    [ $# -gt 0 ] || pytest_of sandboxes-oldest tests/sandboxes/test_{life,commands,files,templates}.py
fi
