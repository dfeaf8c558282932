#!/usr/bin/env bash
# Tests each promise of docs/security.md from a user's point of view, and prints a table of the claim, what was tried,
# and the result. Starts RabbitMQ, a Docker Engine, and servers in isolated network namespaces. Arguments go to pytest.
#
#   test-security.sh short   the tests that CI runs
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
# shellcheck source=scripts/lib/pytest.sh
. "$(dirname "$0")/lib/pytest.sh"

run_pytest security rabbitmq,docker-1 "$@"
