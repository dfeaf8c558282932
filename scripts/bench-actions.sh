#!/usr/bin/env bash
# Runs tests/bench/actions.py for bench.sh, in its network namespace. The row needs an Engine whose containers reach Gitea.
#
#   bench-actions.sh DIRECTORY
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
cd "$root"

[ "${LONGSHORE_BENCH_CALLER:-}" ] || die "run: make bench ROWS=actions"
LONGSHORE_TEST_BINARY=$(test_binary)
export LONGSHORE_TEST_BINARY LONGSHORE_TEST_HOST_NETWORK=1 PYTHONDONTWRITEBYTECODE=1
exec "$cache/forge/bin/python" -m tests.bench.actions "$1"
