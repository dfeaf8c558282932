#!/usr/bin/env bash
# Causes faults on a real fleet and checks that nothing is lost. Starts RabbitMQ, Postgres and two Docker Engines for
# this run. Prints a table of what each fault cost. With RENEW=1, which is for an idle machine, keeps the figures, and
# writes docs/internals/chaos.md once every row has passed.
#
#   chaos.sh [ROW,...]
#   chaos.sh --list
#
# Everything runs in a new network namespace, where packets can be dropped. Each Engine and its worker have another one,
# with a veth link to the first. The machine's own network is not touched.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
cd "$root"

chaos=$target/chaos
services=$chaos/services

build() { test_program longshore-tests chaos; }

# ---- within the namespace ---------------------------------------------------------------

stop() {
    "$root/scripts/services.sh" down "$services"
    rm -rf "$chaos/tmp"
    if [ "$1" != 0 ]; then say "ended with $1; the services' logs are in $services/log"; fi
}

# Links this namespace (10.213.N.1) with that of Engine N (10.213.N.2).
link_engine() {
    local n=$1 namespace=longshore-$LONGSHORE_TEST_MARK-$1
    ip link add "engine-$n" type veth peer name longshore netns "$namespace"
    ip addr add "10.213.$n.1/24" dev "engine-$n"
    ip link set "engine-$n" up
    ip -n "$namespace" addr add "10.213.$n.2/24" dev longshore
    ip -n "$namespace" link set longshore up
}

# inside SUITE
inside() {
    local n engine
    at_exit stop
    ip link set lo up
    say "starting RabbitMQ, Postgres and two Docker Engines in $services"
    if [ "$RENEW" ]; then export GOGC=100; fi # Docker as users have it
    "$root/scripts/services.sh" up "$services" --only rabbitmq,postgres,docker-1,docker-2 --reachable --while $$ 8>&-
    load_env "$services/env"
    for n in 1 2; do
        link_engine "$n"
        engine=LONGSHORE_TEST_DOCKER_$n
        DOCKER_HOST=${!engine} "$root/scripts/base-image.sh" test
        DOCKER_HOST=${!engine} "$root/scripts/base-image.sh" sandbox longshore-test/sandbox:latest
    done
    # The fleets' state and spools must be on a disk, and /tmp may be in memory.
    mkdir -p "$chaos/tmp"
    export TMPDIR=$chaos/tmp LONGSHORE_CHAOS_CABLES=10.213
    # Turn backtraces off, because a failed test's message is enough.
    in_group env RUST_BACKTRACE=0 "$1"
}

# ---- command line -----------------------------------------------------------------------

case ${1:-} in
    --inside) inside "$2"; exit ;;
    --list) suite=$(build); LONGSHORE_CHAOS_ROWS=list "$suite"; exit ;;
    -*) usage ;;
esac

"$root/scripts/setup.sh" chaos
mkdir -p "$chaos"
only_one "$chaos/lock" "make test-chaos"
binary=$(test_binary)
suite=$(build)
# The rest needs root: it creates namespaces and mounts small disks.
as_root env "PATH=$PATH" "CARGO_TARGET_DIR=$target" "XDG_CACHE_HOME=${cache%/*}" "LONGSHORE_TEST_BINARY=$binary" \
    "LONGSHORE_CHAOS_ROWS=${1:-all}" "RENEW=${RENEW:-}" unshare --net "$root/scripts/chaos.sh" --inside "$suite"
