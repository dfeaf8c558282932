#!/usr/bin/env bash
# Tests the web UI in headless Chromium, `longshore up`, the API against its OpenAPI document, and all of it behind
# nginx. Starts RabbitMQ and a Docker Engine for that. Arguments go to pytest. With SCREENSHOTS=DIR it writes pictures
# of the main pages there.
#
#   test-web.sh short   the tests that CI runs
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
# shellcheck source=scripts/lib/pytest.sh
. "$(dirname "$0")/lib/pytest.sh"

export LONGSHORE_TEST_MAVEN_REPOSITORY=$cache/surefire/repository
run_pytest web rabbitmq,docker-1 "$@"
