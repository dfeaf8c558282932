#!/usr/bin/env bash
# Tests Docker inside steps and pushes, and compares sandboxes with `docker compose`, and `longshore docker` with an
# Engine. The hosts and the steps have the dockerd and containerd of Debian sid, with this machine's runc.
# Arguments go to pytest.
#
#   test-docker.sh short     the tests that CI runs, with the Engine of newer-dockerd.sh
#
# Everything runs in a new network namespace, which leads nowhere.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
# shellcheck source=scripts/lib/pytest.sh
. "$(dirname "$0")/lib/pytest.sh"

if [ "${1:-}" != --inside ]; then
    "$root/scripts/setup.sh" docker
    [ "${1:-}" = short ] || "$root/scripts/setup.sh" docker-clients
    again_without_network "$root/scripts/test-docker.sh" "$@"
    exit
fi

shift
ip link set lo up
if [ "${1:-}" = short ]; then
    PATH=$("$root/scripts/newer-dockerd.sh"):$PATH
else
    export PATH=$cache/docker-sid:$cache/docker-plugins:$PATH DOCKER_STORE=${DOCKER_STORE:-containerd}
fi
export DO_NOT_TRACK=1 OTEL_SDK_DISABLED=true HARNESSES=$cache/docker-harnesses
dockerd --version
start_services docker rabbitmq,docker-1,docker-2 --host-network
pytest_of docker tests/docker "$@"
