#!/usr/bin/env bash
# Runs the tests of the workspace with their own RabbitMQ, Postgres, two Docker Engines and image registry.
#
#   test.sh                all but the long ones, which are marked with #[ignore = "long: REASON"]
#   test.sh --long         only the long tests
#   test.sh ARGUMENTS...   for `cargo nextest run`; selects from all tests but the simulator's: test.sh failover
#
# With ARGUMENTS, a service starts only when a selected test asks for it.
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

# The simulator is built separately, because its feature adds hooks to the crates, and the other tests must test the
# code that ships.
others=(--locked --workspace --exclude longshore-sim)

# The simulator is CPU-bound. So it is built and run at the lowest priority alongside the other tests, which often wait.
simulate() {
    # nextest runs no doctests.
    cargo test --quiet --doc "${others[@]}" &&
        cargo nextest run --locked --package longshore-sim --profile simulator
}

# run_all LOG OTHERS...: runs in a separate shell, which cannot inherit an array, so OTHERS are passed as arguments.
run_all() {
    local rc=0 log=$1 others=("${@:2}")
    # List the other tests before the simulator starts, because it holds cargo's lock while it compiles.
    cargo nextest list "${others[@]}" --list-type binaries-only --message-format json >"$log.programs" || return
    (renice -n 19 -p "$BASHPID" >/dev/null && simulate) >"$log" 2>&1 &
    cargo nextest run --binaries-metadata "$log.programs" || rc=$?
    wait $! || rc=$?
    cat "$log"
    return "$rc"
}
export -f simulate run_all

# A whole tier needs all services. For a selection, prepare only the Engines that the caller has given, which need the
# base images. The tests add the services that they ask for to the same directory (tests/kit/src/services.rs).
only=()
if [ $# -gt 0 ] && [ "$*" != --long ]; then
    only=(--only "none${LONGSHORE_TEST_DOCKER_1:+,docker-1}${LONGSHORE_TEST_DOCKER_2:+,docker-2}" --base-images)
fi
# --while: if this script is killed, its trap does not run, but the services still stop.
"$root/scripts/services.sh" up "$services" "${only[@]}" --while $$ &
up=$!
# Compiles while the services start, and reports a compile error first.
in_group cargo test --no-run "${others[@]}"
wait "$up"
load_env "$services/env"
export LONGSHORE_TEST_BINARY=${LONGSHORE_TEST_BINARY:-$target/debug/longshore}

if [ "${1:-}" = --long ]; then
    in_group cargo nextest run "${others[@]}" --run-ignored only "${@:2}"
elif [ $# -gt 0 ]; then
    in_group cargo nextest run "${others[@]}" --run-ignored all "$@"
else
    in_group bash -c 'run_all "$@"' - "$services/simulator.log" "${others[@]}"
fi
