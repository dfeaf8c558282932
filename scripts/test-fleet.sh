#!/usr/bin/env bash
# Checks on a real fleet that snapshots move between hosts, identical steps run once, disks do not fill up, no secret is
# stored and the large examples run. Starts RabbitMQ, three Docker Engines, an image registry and an S3 server for this
# run. Prints a line for each row.
#
#   test-fleet.sh [ROW,...]
#   test-fleet.sh short        the rows that CI runs
#   test-fleet.sh --list
#
# Everything runs in a new network namespace. So Engines and workers reach the registry on one loopback, and nothing
# reaches another machine.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
cd "$root"

fleet=$target/fleet
services=$fleet/services

build() { test_program longshore-tests fleet_scenarios; }

# ---- within the namespace ---------------------------------------------------------------

stop() {
    "$root/scripts/services.sh" down "$services"
    rm -rf "$fleet/tmp"
    if [ "$1" != 0 ]; then say "ended with $1; the services' logs are in $services/log"; fi
}

# inside SUITE ROWS
inside() {
    local binary=$LONGSHORE_TEST_BINARY
    at_exit stop
    ip link set lo up
    # The tests empty and damage the Docker Engines, so this run must start its own. No proxy is reachable from this
    # namespace.
    unset "${!LONGSHORE_TEST_@}" {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
    say "starting RabbitMQ, three Docker Engines, a registry and an S3 server in $services"
    "$root/scripts/services.sh" up "$services" --only rabbitmq,docker-1,docker-2,docker-3,registry,s3 \
        --host-network --while $$ 8>&-
    load_env "$services/env"
    # The fleets' state and spools must be on a disk, and /tmp may be in memory.
    mkdir -p "$fleet/tmp"
    in_group env RUST_BACKTRACE=0 "TMPDIR=$fleet/tmp" "LONGSHORE_TEST_BINARY=$binary" \
        "LONGSHORE_FLEET_PACKAGES=$cache/ci-packages" "LONGSHORE_TEST_HUMAN_EVAL=$cache/human-eval" \
        "LONGSHORE_FLEET_ROWS=$2" "$1"
}

# ---- command line -----------------------------------------------------------------------

case ${1:-} in
    --inside) inside "$2" "$3"; exit ;;
    --list) suite=$(build); LONGSHORE_FLEET_ROWS=list "$suite"; exit ;;
    -*) usage ;;
esac

"$root/scripts/setup.sh" fleet
# Download the newer dockerd now, because the tests have no network.
case ,${1:-all}, in ,all, | *,docker,*) "$root/scripts/newer-dockerd.sh" >/dev/null ;; esac
case ,${1:-all}, in ,all, | *,human-eval*) "$root/scripts/setup.sh" human-eval ;; esac
mkdir -p "$fleet"
only_one "$fleet/lock" "make test-fleet"
binary=$(test_binary)
suite=$(build)
# The rest needs root: it creates a namespace and mounts small disks.
as_root env "PATH=$PATH" "CARGO_TARGET_DIR=$target" "XDG_CACHE_HOME=${cache%/*}" "LONGSHORE_TEST_BINARY=$binary" \
    unshare --net "$root/scripts/test-fleet.sh" --inside "$suite" "${1:-all}"
