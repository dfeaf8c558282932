#!/usr/bin/env bash
# Runs the pipelines that `longshore init` writes, with the real tools of each language and a local package index.
# Arguments go to pytest.
#
#   test-init.sh short                        the tests that CI runs
#   test-init.sh -k each_verdict --breaks 5   compares the real projects with plain Docker, with fewer broken files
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
    # The suite uses the servers and the tools of tests/security.
    "$root/scripts/setup.sh" security
    [ "${1:-}" = short ] || "$root/scripts/setup.sh" init-packages
    # As root, rustup would not find the user's toolchain.
    PATH=$(rustc --print sysroot)/bin:$PATH again_without_network "$root/scripts/test-init.sh" "$@"
    exit
fi

shift
ip link set lo up
start_services init docker-1 --host-network
# The harness reads the broker's address, although these tests start no fleet.
export PYTHONPATH=$PYTHONPATH:$root/tests/security LONGSHORE_TEST_AMQP=unused
pytest_of security tests/init "$@"
