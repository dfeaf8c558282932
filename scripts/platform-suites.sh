#!/usr/bin/env bash
# The part of test-platforms.sh that runs in the newer Debian: the test programs of DIR/programs, a pipeline
# with devices, then the demo. Appends a row for each to DIR/table.
#
#   platform-suites.sh DIR NAME     with DOCKER_STORE and LONGSHORE_TEST_BINARY
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"

dir=$1 name=$2
logs=$dir/$name services=$dir/$name/services
failures=0

stop() { "$root/scripts/services.sh" down "$services"; }

version() { dpkg-query -W -f '${Version}' "$1" | sed 's/^[0-9]*://; s/[-+~].*//'; }

# Prints the containers and images of both Engines. Leaves out the images that are meant to stay: those that the tests
# start from, and the empty ones by which workers recognise their Engine and hold namespaces.
inventory() {
    local engine
    for engine in "$LONGSHORE_TEST_DOCKER_1" "$LONGSHORE_TEST_DOCKER_2"; do
        docker_cli --host "$engine" images --format "image {{.Repository}}:{{.Tag}} {{.ID}} $engine"
        docker_cli --host "$engine" ps --all --format "container {{.Names}} $engine"
    done | sed -E '/^image longshore-(test\/|worker:|holder:)/d' | sort
}

# row SUITE PASSED FAILED SECONDS
row() {
    local images containers
    inventory >"$logs/after"
    comm -13 "$logs/before" "$logs/after" | tee "$logs/$1.left" >&2
    mv "$logs/after" "$logs/before"
    images=$(grep -c ^image "$logs/$1.left" || true) containers=$(grep -c ^container "$logs/$1.left" || true)
    printf '%s\t' "$name" "$(version docker.io)" "$(version rabbitmq-server)" "$DOCKER_STORE" "$@" "$images" >>"$dir/table"
    echo "$containers" >>"$dir/table"
    failures=$((failures + $3 + images + containers + ($2 == 0)))
}

# run_program CRATE PROGRAM [MODULE]
run_program() {
    local suite=${2##*/} began=$SECONDS failed=0 log
    local -a names
    suite=${3:-${suite%-*}}
    # These Debians have no gVisor installed.
    mapfile -t names < <("$2" --list | grep -v ::under_runsc:: | sed -n "s/^\(${3:+$3::}.*\): test\$/\1/p")
    [ ${#names[@]} -gt 0 ] || die "$2 has no tests in $suite"
    log=$logs/$suite.log
    say "$name: $suite"
    # Use more threads than CPUs, because most tests spend their time waiting. The long tests are marked as ignored.
    if ! (cd "$root/$1" && "$2" --include-ignored --test-threads 3 --exact "${names[@]}") >"$log" 2>&1 </dev/null; then
        # A test program that crashed reports no failed test, so count one failure.
        failed=$(grep -c '^test .* FAILED$' "$log") || failed=1
        sed -n '/^failures:$/,$p' "$log" | tail -n 100 >&2
    fi
    row "$suite" "$(grep -c '^test .* ok$' "$log" || true)" "$failed" $((SECONDS - began))
}

run_devices() {
    local began=$SECONDS
    say "$name: devices"
    if LONGSHORE_STATE=$logs/state "$LONGSHORE_TEST_BINARY" run "$root/tests/platforms/devices.yaml" --slots 3 \
        --docker "$LONGSHORE_TEST_DOCKER_1" --gpus example.com/harmless=a,example.com/harmless=b >"$logs/devices.log" 2>&1; then
        row devices 1 0 $((SECONDS - began))
    else
        tail -n 30 "$logs/devices.log" >&2
        row devices 0 1 -
    fi
}

run_demo() {
    say "$name: demo"
    if "$root/scripts/demo.sh" >"$logs/demo.log" 2>&1; then
        row demo 1 0 "$(sed -n 's/^[0-9a-f-]* passed in //; T; s/ s$//; p' "$logs/demo.log")"
    else
        tail -n 30 "$logs/demo.log" >&2
        row demo 0 1 -
    fi
}

mkdir -p "$logs"
at_exit stop
# This /run is not the machine's: see debian-root.sh.
install -D -m 644 "$root/tests/platforms/devices.json" /run/cdi/harmless.json
"$root/scripts/services.sh" up "$services" --only rabbitmq,docker-1,docker-2,registry
load_env "$services/env"
for engine in "$LONGSHORE_TEST_DOCKER_1" "$LONGSHORE_TEST_DOCKER_2"; do
    DOCKER_HOST=$engine "$root/scripts/base-image.sh" test
done
DOCKER_HOST=$LONGSHORE_TEST_DOCKER_1 "$root/scripts/base-image.sh" debian-cc
inventory >"$logs/before"

# Shorten the chain so that it is flattened only once. Each step takes several times as long with the containerd store.
export LONGSHORE_CHAIN_STEPS=110
while read -r crate program module <&3; do run_program "$crate" "$program" "$module" 3<&-; done 3<"$dir/programs"
run_devices
run_demo
[ "$failures" = 0 ]
