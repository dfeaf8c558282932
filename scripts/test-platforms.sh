#!/usr/bin/env bash
# Runs the contracts of Engine and broker, the end-to-end tests and the demo with today's Docker and RabbitMQ: those of
# Debian trixie with overlay2, and those of sid with the containerd image store. Prints a table.
#
#   test-platforms.sh [trixie | sid]
#   test-platforms.sh short     trixie, with fewer end-to-end tests
#   test-platforms.sh idle      instead: the processor time of ten idle minutes, on both at once
#   test-platforms.sh costs    instead: what commits, new containers and flattening take in each store
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/apt.sh
. "$(dirname "$0")/lib/apt.sh"
cd "$root"

declare -A stores=([trixie]=overlay2 [sid]=containerd)
tests=(worker/tests/engine_contract.rs protocol/tests/broker_contract.rs tests/tests/pipelines.rs)
more_tests=(tests/tests/{cancel,outputs,rebuilds,worker_restarts,long_chains}.rs tests/tests/handover/main.rs)

case ${1:-all} in
    short) suites=(trixie) ;;
    trixie | sid) suites=("$1") tests+=("${more_tests[@]}") ;;
    all) suites=(trixie sid) tests+=("${more_tests[@]}") ;;
    idle | costs) suites=(trixie sid) ;;
    *) usage ;;
esac

# They are compiled here, and run there. Prints the crate and the program of each.
build_programs() {
    local test
    cargo test --workspace --locked --no-run --message-format json-render-diagnostics >"$dir/artifacts"
    for test in "${tests[@]}"; do
        grep -F "\"src_path\":\"$root/$test\"" "$dir/artifacts" |
            sed -n "s|.*\"executable\":\"\([^\"]*\)\".*|${test%%/*} \1|p" | grep . || die "cargo has not built $test"
    done
}

# run_on SUITE SCRIPT BINARY
run_on() {
    "$root/scripts/debian-root.sh" "$1" env "DOCKER_STORE=${stores[$1]}" "LONGSHORE_TEST_BINARY=$3" \
        "$root/scripts/$2" "$dir" "$1"
}

idle() {
    local suite job jobs=() rc=0
    [ "${LONGSHORE_TEST_BINARY:-}" ] || cargo build --release --locked -p longshore
    cp "${LONGSHORE_TEST_BINARY:-$target/release/longshore}" "$dir/longshore"
    for suite in "${suites[@]}"; do
        run_on "$suite" platform-idle.sh "$dir/longshore" &
        jobs+=($!)
    done
    for job in "${jobs[@]}"; do wait "$job" || rc=1; done
    exit $rc
}

costs() {
    local suite
    "$root/scripts/base-image.sh" debian-cc-files
    for suite in "${suites[@]}"; do run_on "$suite" platform-costs.sh ''; done
    exit
}

"$root/scripts/setup.sh" demo
dir=$target/platforms/${1:-all}
as_root rm -rf --one-file-system "$dir"
mkdir -p "$dir"
case ${1:-} in idle | costs) "$1" ;; esac
build_programs >"$dir/programs"
cargo test --workspace --locked --quiet --lib the_actor_is_built >/dev/null
"$root/scripts/base-image.sh" debian-cc-files
debian_source zlib >/dev/null

rc=0
printf 'Debian\tEngine\tRabbitMQ\tstore\tsuite\tpassed\tfailed\tseconds\timages left\tcontainers left\n' >"$dir/table"
for suite in "${suites[@]}"; do
    run_on "$suite" platform-suites.sh "$target/debug/longshore" || rc=1
done
expand -t 8,16,26,38,55,63,71,80,93 "$dir/table"
[ "$rc" = 0 ] || die "failed; the logs are in $dir"
