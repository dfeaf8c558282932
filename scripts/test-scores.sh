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

"$root/scripts/setup.sh" scores
if [ "${1:-}" = short ]; then
    # This environment has no pandas, so it also shows that the Python package works without it.
    start_services scores rabbitmq,docker-1,docker-2
    pytest_of scores tests/scores "$@" --ignore tests/scores/test_frames.py --ignore tests/scores/test_notebook.py
else
    "$root/scripts/setup.sh" data-libraries
    start_services scores rabbitmq,docker-1,docker-2
    pytest_of scores-libraries tests/scores "$@"
fi
