#!/usr/bin/env bash
# Runs every test of the workspace with its own RabbitMQ, Postgres, two Docker Engines and image registry. Arguments go
# to `cargo test`.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
cd "$root"

"$root/scripts/setup.sh" test
mkdir -p "$target"
services=$(mktemp -d "$target/test-services.XXXX")

# Keeps the services' logs after a failure.
stop() {
    # A service that does not stop is reported, but fails no test.
    if ! "$root/scripts/services.sh" down "$services"; then
        say "some services did not stop; see $services"
    elif [ "$1" = 0 ]; then
        rm -rf "$services"
    fi
    if [ "$1" != 0 ]; then say "failed; the services' logs are in $services/log"; fi
}
at_exit stop

# The simulator only computes, and most other tests wait for an Engine or a lease. So it runs beside them.
run_all() {
    local rc=0
    nice -n 19 cargo test --workspace --locked --test schedules >"$1" 2>&1 &
    # With "=": tests/chaos takes a separate word for the name of a row.
    cargo test --workspace --locked -- --skip=every_promise_holds_under_every_schedule_of_faults || rc=$?
    wait $! || rc=$?
    cat "$1"
    return "$rc"
}
export -f run_all

# --while: if this script is killed, its trap does not run, but the services still stop.
"$root/scripts/services.sh" up "$services" --while $$ &
up=$!
# Compiles while the services start, and reports a compile error first.
in_group cargo test --workspace --locked --no-run
wait "$up"
load_env "$services/env"
# `cargo build` would compile it again for some minutes, without the features that tests enable.
export LONGSHORE_TEST_BINARY=${LONGSHORE_TEST_BINARY:-$target/debug/longshore}

if [ $# -gt 0 ]; then
    in_group cargo test --workspace --locked "$@"
else
    in_group bash -c 'run_all "$@"' - "$services/schedules.log"
fi
