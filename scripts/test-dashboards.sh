#!/usr/bin/env bash
# Tests the dashboards and alerts on what Prometheus scrapes from a fleet under load and faults. Starts RabbitMQ,
# Postgres and a Docker Engine for that. Arguments go to pytest. With SCREENSHOTS=DIR it draws the dashboards there.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
# shellcheck source=scripts/lib/pytest.sh
. "$(dirname "$0")/lib/pytest.sh"

# The faults need services that this suite may kill.
unset LONGSHORE_TEST_AMQP LONGSHORE_TEST_POSTGRES
run_pytest dashboards rabbitmq,rabbitmq-metrics,postgres,docker-1 "$@"
