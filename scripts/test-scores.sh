#!/usr/bin/env bash
# Tests that the scores of evaluations are correct, with RabbitMQ and two Docker Engines. Arguments go to pytest.
#
#   test-scores.sh short   the tests that CI runs
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
# shellcheck source=scripts/lib/pytest.sh
. "$(dirname "$0")/lib/pytest.sh"

run_pytest scores rabbitmq,docker-1,docker-2 "$@"
