#!/usr/bin/env bash
# Runs tests/bench/actions.py for bench.sh, in its network namespace. The row needs an Engine whose containers reach Gitea.
#
#   bench-actions.sh DIRECTORY
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
# shellcheck source=scripts/lib/pytest.sh
. "$(dirname "$0")/lib/pytest.sh"

[ "${LONGSHORE_BENCH_CALLER:-}" ] || die "run: make bench ROWS=actions"
# Otherwise the Engines of bench.sh would be used.
unset LONGSHORE_TEST_DOCKER_{1,2}
start_services actions rabbitmq,docker-1 --host-network </dev/null >&2
export PYTHONPATH=$PYTHONPATH:$root/tests/forge:$root/tests/runners
"$cache/forge/bin/python" tests/bench/actions.py "$1"
