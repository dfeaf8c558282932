#!/usr/bin/env bash
# Tests that faults on a host do not affect users. Starts RabbitMQ and two Docker Engines. Arguments go to pytest.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
# shellcheck source=scripts/lib/pytest.sh
. "$(dirname "$0")/lib/pytest.sh"

run_pytest hosts rabbitmq,docker-1,docker-2 "$@"
