#!/usr/bin/env bash
# Compares Longshore with other tools on this machine. Starts its own RabbitMQ, four Docker Engines, Celery and other
# clients. Prints a table, and writes target/bench/report.json, docs/reference/benchmarks.md and
# docs/internals/benchmarks.md. A full run takes hours, mostly for the rows `core`, `scale` and `million`. Other work on
# the machine changes the results.
#
#   bench.sh [--rows NAME,... [--debug] [OPTIONS]] [--runs N]
#   bench.sh --rows rest [--runs N]     continues the last run of all rows
#   bench.sh --list
#
# --debug uses the unoptimised build that the tests share. With LONGSHORE_TEST_BINARY, only the program that measures is
# unoptimised. tests/bench/options.rs has the other OPTIONS.
#
# The benchmarks run as root in a new network namespace, so the clients reach only its loopback.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
cd "$root"

# The packages to compare with, plus aiohttp (an undeclared dependency of SWE-ReX) and pyarrow (to write Parquet).
# pip chooses the versions of their dependencies.
packages='celery==5.7.0 docker==7.2.0 sqlalchemy==2.1.9 e2b==2.68.1 swe-rex==1.4.0 aiohttp pyarrow==27.0.0'

bench=$target/bench
services=$bench/services
containerd_services=$bench/containerd
venv=$bench/venv

# The release that the benchmarks of a large fleet compare with.
release=0.4.0

profile=dist
[[ " $* " != *' --debug '* ]] || profile=dev
built=$target/${profile/dev/debug}

# All processes that this script started are marked, so `down` ends them too.
stop() {
    "$root/scripts/services.sh" down "$containerd_services"
    "$root/scripts/services.sh" down "$services"
    rm -rf "$bench/work" "$bench/tmp"
    if [ "$1" != 0 ]; then say "ended with $1; the services' logs are in $services/log and $containerd_services/log"; fi
}

make_venv() {
    [ "$(cat "$venv/wanted" 2>/dev/null)" != "$packages" ] || return 0
    say "creating a Python environment in $venv with $packages"
    rm -rf "$venv"
    in_group python3 -m venv "$venv"
    # shellcheck disable=SC2086  # a list of packages
    in_group "$venv/bin/pip" install --quiet --disable-pip-version-check $packages
    echo "$packages" >"$venv/wanted"
}

# Only the row `scale` needs the simulator. It is built separately to keep its cargo features out of the measured binary.
build() {
    local programs=(--bin longshore --bin longshore-bench)
    [ -z "${LONGSHORE_TEST_BINARY:-}" ] || programs=(--bin longshore-bench)
    in_group cargo build --profile "$profile" --locked -p longshore -p longshore-tests "${programs[@]}"
    [[ " $* " == *' --rows '* && ! "$*" =~ scale|rest ]] || in_group cargo build --profile "$profile" --locked -p longshore-sim
}

# Starts two Engines with the containerd image store, and exports their addresses as LONGSHORE_BENCH_CONTAINERD_*.
start_containerd_engines() {
    PATH=$("$root/scripts/newer-dockerd.sh"):$PATH DOCKER_STORE=containerd \
        "$root/scripts/services.sh" up "$containerd_services" --only docker-1,docker-2 --while "$LONGSHORE_BENCH_CALLER" 8>&-
    load_env <(sed -n 's/^LONGSHORE_TEST_DOCKER_/LONGSHORE_BENCH_CONTAINERD_/p' "$containerd_services/env")
}

# needs WHAT: whether a selected benchmark needs `docker`, `tools`, `postgres` or the earlier `release`.
needs() { [[ " $LONGSHORE_BENCH_NEEDS " == *" $1 "* ]]; }

start_services() {
    "$root/scripts/services.sh" up "$services" --only "$1" --while "$LONGSHORE_BENCH_CALLER" 8>&-
    load_env "$services/env"
}

start_with_engines() {
    say "starting RabbitMQ and four Docker Engines in $bench"
    export GOGC=100 # Go's default, so that Docker performs as it does for users
    start_containerd_engines
    start_services rabbitmq,docker-1,docker-2
    # Every Engine needs this image, because the benchmarks delete a worker's layers from a container.
    local engine
    for engine in LONGSHORE_{TEST_DOCKER,BENCH_CONTAINERD}_{1,2}; do
        DOCKER_HOST=${!engine} "$root/scripts/base-image.sh" test
    done
}

# inside ARGUMENTS...: the part of this script that runs inside the network namespace.
inside() {
    at_exit stop
    ip link set lo up
    ulimit -Sn "$(ulimit -Hn)" # for a thousand connections of clients, and for the files of two thousand queues
    if needs docker; then start_with_engines; else start_services rabbitmq; fi
    if needs postgres; then start_services postgres; fi

    # The fleets' state and spools must be on a disk, and /tmp may be in memory.
    mkdir -p "$bench/tmp"
    export TMPDIR=$bench/tmp DO_NOT_TRACK=1 OTEL_SDK_DISABLED=true
    unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
    LONGSHORE_BENCH_DOCKER=$(docker_path)
    export LONGSHORE_BENCH_DOCKER LONGSHORE_BENCH_VENV=$venv LONGSHORE_BENCH_WEB_VENV=$cache/web
    export LONGSHORE_BENCH_PACKAGES=$cache/bench-packages
    LONGSHORE_BENCH_RELEASE=$cache/released/$(sed -n "s/^$release //p" tests/released/commits).dist
    export LONGSHORE_BENCH_RELEASE
    in_group "$built/longshore-bench" "$@"
}

# ---- command line -----------------------------------------------------------------------

case " $* " in
    ' --inside '*) inside "${@:2}"; exit ;;
    *' --list '*)
        build --rows none
        exec "$built/longshore-bench" --list
        ;;
esac

[[ ! ${LONGSHORE_TEST_BINARY:-} || " $* " == *' --rows '* ]] ||
    die "with LONGSHORE_TEST_BINARY, name the rows: a full run overwrites the benchmark pages in docs/"
"$root/scripts/setup.sh" test
mkdir -p "$bench"
only_one "$bench/lock" "a benchmark"
at_exit true # ends a build that is interrupted
build "$@"
LONGSHORE_BENCH_NEEDS=$("$built/longshore-bench" needs "$@")
if needs docker || needs tools; then "$root/scripts/setup.sh" bench; fi
if needs docker; then
    "$root/scripts/setup.sh" runners
    make_venv
fi
if needs release; then in_group env "RELEASES=$release" "$root/scripts/build-releases.sh" --optimised; fi
# Another binary, such as an older release, can be measured by setting LONGSHORE_TEST_BINARY.
as_root env "PATH=$PATH" "HOME=$HOME" "LONGSHORE_BENCH_CALLER=$$" "CARGO_TARGET_DIR=$target" "XDG_CACHE_HOME=${cache%/*}" \
    "LONGSHORE_BENCH_NEEDS=$LONGSHORE_BENCH_NEEDS" "LONGSHORE_TEST_BINARY=${LONGSHORE_TEST_BINARY:-$built/longshore}" \
    unshare --net "$root/scripts/bench.sh" --inside "$@"
