#!/usr/bin/env bash
# Runs the contracts of Engine and broker, the end-to-end tests and the demo with today's Docker and RabbitMQ: those of
# Debian trixie with overlay2, and those of sid with the containerd image store. Prints a table.
#
#   test-platforms.sh [trixie | sid]
#   test-platforms.sh short     trixie, with fewer end-to-end tests
#   test-platforms.sh idle      instead: the CPU time of ten idle minutes, on both at once
#   test-platforms.sh costs    instead: what commits, new containers and flattening take in each store
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/apt.sh
. "$(dirname "$0")/lib/apt.sh"
cd "$root"

declare -A stores=([trixie]=overlay2 [sid]=containerd)
# Each entry has a crate's directory, its test program, and optionally a module of that program.
tests=('worker/docker engine contract' 'protocol broker_contract' 'tests end_to_end pipelines')
more_tests=('tests end_to_end '{cancel,outputs,rebuilds,worker_restarts,long_chains,handover}
    'worker worker real_transfers' 'longshore binary images')

case ${1:-all} in
    short) suites=(trixie) ;;
    trixie | sid) suites=("$1") tests+=("${more_tests[@]}") ;;
    all) suites=(trixie sid) tests+=("${more_tests[@]}") ;;
    idle | costs) suites=(trixie sid) ;;
    *) usage ;;
esac

# Compiles the test programs on this machine, to be run in the newer Debian. Prints the crate, program and module of
# each.
build_programs() {
    local test crate name module program
    for test in "${tests[@]}"; do
        read -r crate name module <<<"$test"
        program=$(test_program "$([ "$crate" = longshore ] || echo longshore-)${crate//\//-}" "$name")
        echo "$crate $program $module"
    done
}

# run_on SUITE SCRIPT BINARY
run_on() {
    "$root/scripts/debian-root.sh" "$1" env "DOCKER_STORE=${stores[$1]}" "LONGSHORE_TEST_BINARY=$3" \
        "$root/scripts/$2" "$dir" "$1"
}

idle() {
    local binary suite job jobs=() rc=0
    binary=$(binary_of dist)
    cp "$binary" "$dir/longshore"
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
binary=$(test_binary)
# The newer Debian does not see a LONGSHORE_TEST_BINARY outside the checkout.
cp "$binary" "$dir/longshore"
build_programs >"$dir/programs"
cargo test --locked --quiet --package longshore-tests --lib the_actor_is_built >/dev/null
"$root/scripts/base-image.sh" debian-cc-files
debian_source zlib >/dev/null

rc=0
printf 'Debian\tEngine\tRabbitMQ\tstore\tsuite\tpassed\tfailed\tseconds\timages left\tcontainers left\n' >"$dir/table"
for suite in "${suites[@]}"; do
    run_on "$suite" platform-suites.sh "$dir/longshore" || rc=1
done
expand -t 8,16,26,38,55,63,71,80,93 "$dir/table"
[ "$rc" = 0 ] || die "failed; the logs are in $dir"
