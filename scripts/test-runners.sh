#!/usr/bin/env bash
# Runs Actions workflows on a fleet: with a real Gitea and its runner, and with GitHub's runner against a mock. The
# Engines are those of Debian sid. Arguments go to pytest. With SCREENSHOTS=DIR it writes pictures of pages there.
#
#   test-runners.sh short   the tests that CI runs, with this machine's Engine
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
    "$root/scripts/setup.sh" runners
    [ "${1:-}" = short ] || "$root/scripts/setup.sh" github-runner
    again_without_network "$root/scripts/test-runners.sh" "$@"
    exit
fi

shift
ip link set lo up
[ "${1:-}" = short ] || PATH=$cache/docker-sid:$PATH
export GITHUB_PUBLISHED=$cache/github
start_services runners rabbitmq,docker-1,docker-2 --host-network
PYTHONPATH+=:$root/tests/forge
pytest_of forge tests/runners "$@" --tb short
