#!/usr/bin/env bash
# Tests repositories against a real Gitea, with Chromium, and against GitHub's published API description and webhook
# examples. Arguments go to pytest. With SCREENSHOTS=DIR it writes pictures of a repository's page there.
#
#   test-forge.sh short   the tests that CI runs
#
# Everything runs in a new network namespace: Gitea reaches only its loopback.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
# shellcheck source=scripts/lib/pytest.sh
. "$(dirname "$0")/lib/pytest.sh"

if [ "${1:-}" != --inside ]; then
    "$root/scripts/setup.sh" forge
    again_without_network "$root/scripts/test-forge.sh" "$@"
    exit
fi

shift
ip link set lo up
export GITHUB_PUBLISHED=$cache/github
start_services forge rabbitmq,postgres,docker-1
pytest_of forge tests/forge "$@" -rP --show-capture stdout --tb short
