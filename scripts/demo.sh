#!/usr/bin/env bash
# Builds zlib on a fleet on this machine: a coordinator and two workers with RabbitMQ and Docker. Uses the broker at
# port 5672 and the engine at Docker's default socket if they run, and starts its own otherwise. Stops everything that
# it started. With LONGSHORE_TEST_BINARY it uses that program, and neither installs nor compiles anything.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
# shellcheck source=scripts/lib/apt.sh
. "$(dirname "$0")/lib/apt.sh"
cd "$root"

demo=$target/demo
services=$demo/services
longshore=${LONGSHORE_TEST_BINARY:-$target/debug/longshore}
# Each checkout has its own virtual host, because the demos of several checkouts may share a broker.
vhost=longshore-demo-$(printf %s "$demo" | sha256sum | cut -c1-8)

# ---- cleanup ----------------------------------------------------------------------

daemons=()
vhost_made=''

none_running() {
    local pid
    for pid in "${daemons[@]}"; do if kill -0 "$pid" 2>/dev/null; then return 1; fi; done
}

# Stops the workers before the coordinator: they remove their containers and sign off.
stop_daemons() {
    local i
    for ((i = ${#daemons[@]} - 1; i >= 0; i--)); do kill -TERM "${daemons[i]}" 2>/dev/null || true; done
    await 30 "the fleet's end" none_running || kill -KILL "${daemons[@]}" 2>/dev/null || true
}

# Removes the snapshots of our workers, and those that any worker has marked for deletion. Needed if the engine is the
# machine's own, which others may use too.
remove_snapshots() {
    local worker image
    # shellcheck disable=SC2013  # ids, without spaces
    for worker in $(sed -n 's/.*: ready (id \([^,]*\),.*/\1/p' "$demo"/log/worker-[12].log 2>/dev/null); do
        for image in $(docker_cli images --format '{{.Repository}}:{{.Tag}}' "longshore/$worker" 2>/dev/null); do
            docker_cli rmi -f "$image" >/dev/null 2>&1 || true
        done
    done
    # A snapshot that was still in use when it was removed waits here for the next worker. Without -f, one in use stays.
    for image in $(docker_cli images --format '{{.Repository}}:{{.Tag}}' longshore-removed 2>/dev/null); do
        docker_cli rmi "$image" >/dev/null 2>&1 || true
    done
}

stop() {
    stop_daemons
    if [ "${DOCKER_HOST:-}" ]; then remove_snapshots; fi
    if [ "$vhost_made" ]; then ctl delete_vhost "$vhost" || true; fi
    if [ -e "$services" ]; then "$root/scripts/services.sh" down "$services"; fi
    rm -rf "$services" "$demo/state"
    if [ "$1" != 0 ]; then say "ended with $1; the logs are in $demo/log"; fi
}

# ---- broker, engine ------------------------------------------------------------------

ctl() (as_root "${LONGSHORE_TEST_RABBITMQCTL:-rabbitmqctl}" -q "$@" >/dev/null 2>&1)

start_services() {
    : "${LONGSHORE_TEST_AMQP:=amqp://guest:guest@127.0.0.1:5672}"
    : "${LONGSHORE_TEST_DOCKER_1:=${DOCKER_HOST:-unix:///var/run/docker.sock}}"
    export LONGSHORE_TEST_AMQP LONGSHORE_TEST_DOCKER_1
    # Without root nothing can be started, so both must be running.
    if [ "$(id -u)" = 0 ] || have sudo; then
        "$root/scripts/services.sh" up "$services" --only rabbitmq,docker-1 --host-network --while $$ 8>&-
        # shellcheck source=/dev/null
        . "$services/env"
    fi
    export DOCKER_HOST=$LONGSHORE_TEST_DOCKER_1 LONGSHORE_AMQP=$LONGSHORE_TEST_AMQP
}

# Creates a virtual host in a broker that was running, so that the demo leaves no queues there.
make_vhost() {
    [ -z "${LONGSHORE_TEST_RABBITMQ_PID:-}" ] || return 0
    ctl delete_vhost "$vhost" || true
    if ctl add_vhost "$vhost" && ctl set_permissions -p "$vhost" guest '.*' '.*' '.*'; then
        vhost_made=1
        LONGSHORE_AMQP=${LONGSHORE_AMQP%/}/$vhost
    else
        say "cannot use rabbitmqctl: the queues longshore-demo.* will stay in this broker"
    fi
}

# ---- fleet --------------------------------------------------------------------------------

# start NAME ARGUMENTS...: starts a daemon in its own session. So only this script gets a Ctrl-C, and stops the fleet
# gracefully. LONGSHORE_SERVICES marks it, so that services.sh finds it if this script is killed.
start() {
    local name=$1
    shift
    LONGSHORE_SERVICES=${LONGSHORE_TEST_MARK:-} setsid "$longshore" "$@" >"$demo/log/$name.log" 2>&1 </dev/null 8>&- &
    daemons+=($!)
    await 30 "$name" ready "$name" $! || { tail -n 20 "$demo/log/$name.log" >&2; die "$name did not start"; }
}

ready() {
    kill -0 "$2" 2>/dev/null || die "$1 ended"
    grep -qs ': ready' "$demo/log/$1.log"
}

start_fleet() {
    local port n
    port=$(free_port)
    export LONGSHORE_COORDINATOR=http://127.0.0.1:$port
    start coordinator coordinator --listen "127.0.0.1:$port" --amqp "$LONGSHORE_AMQP" \
        --state "$demo/state/coordinator" --prefix longshore-demo
    for n in 1 2; do
        start "worker-$n" worker --amqp "$LONGSHORE_AMQP" --coordinator "$LONGSHORE_COORDINATOR" \
            --state "$demo/state/worker-$n" --slots 2 --docker "$DOCKER_HOST" --prefix longshore-demo
    done
}

# ---- what it builds ---------------------------------------------------------------------

unpack_zlib() {
    local tarball
    tarball=$(debian_source zlib)
    rm -rf "$demo/src"
    mkdir -p "$demo/src/zlib"
    tar -xf "$tarball" --strip-components=1 -C "$demo/src/zlib"
    # The pipeline's sources are relative to its file.
    cp "$root/examples/zlib.yaml" "$demo/src/zlib.yaml"
}

# ---- the demo ---------------------------------------------------------------------------

[ "${LONGSHORE_TEST_BINARY:-}" ] || "$root/scripts/setup.sh" demo
mkdir -p "$demo/log"
only_one "$demo/lock" "a demo"
rm -f "$demo"/log/*.log
at_exit stop

say "broker and engine (starts those that do not run)"
start_services
make_vhost
say "base image longshore-demo/debian-cc:bookworm"
# Make the base image while cargo builds, because making it mostly waits for downloads and for the disk.
# shellcheck disable=SC2016  # the inner shell expands it
in_group bash -ec 'scripts/base-image.sh debian-cc & [ "$1" ] || cargo build --locked; wait $!' - "${LONGSHORE_TEST_BINARY:-}"
unpack_zlib
rm -rf "$demo/state"
say "coordinator and two workers"
start_fleet
say "longshore submit $demo/src/zlib.yaml --watch"
in_group "$longshore" submit "$demo/src/zlib.yaml" --watch
