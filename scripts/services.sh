#!/usr/bin/env bash
# Starts RabbitMQ, Postgres, two Docker Engines and an image registry for one directory. They have their own ports and
# sockets, so two checkouts can run side by side, and the machine's own services are not touched.
#
#   services.sh up DIR [--while PID] [--only NAME,...] [--host-network] [--reachable]
#   services.sh env DIR            prints `export` lines
#   services.sh kill DIR NAME      kills one (SIGKILL): rabbitmq, postgres, docker-1, docker-2, registry
#   services.sh start DIR NAME     starts it again at its old address
#   services.sh down DIR           stops and removes everything but DIR/log
#
# `up` writes DIR/env, lines of NAME=value. Run twice, it leaves running services alone. It uses a service that
# LONGSHORE_TEST_AMQP, _POSTGRES, _DOCKER_1, _DOCKER_2 or _REGISTRY names, if that service answers. With
# DOCKER_STORE=containerd, Engines of version 24 or newer use the containerd image store in place of overlay2.
#
#   --only NAME,...  start these. A third Engine (docker-3) and an S3 server (s3) start only if named here;
#                    rabbitmq-metrics enables RabbitMQ's Prometheus plugin
#   --while PID      stop everything when the last such process has ended; without it, `down` does
#   --host-network   the engines use the host's network instead of a network namespace each
#   --reachable      RabbitMQ listens on all addresses, for users in other network namespaces
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/services/process.sh
. "$(dirname "$0")/lib/services/process.sh"
# shellcheck source=scripts/lib/services/rabbitmq.sh
. "$(dirname "$0")/lib/services/rabbitmq.sh"
# shellcheck source=scripts/lib/services/postgres.sh
. "$(dirname "$0")/lib/services/postgres.sh"
# shellcheck source=scripts/lib/services/docker.sh
. "$(dirname "$0")/lib/services/docker.sh"
# shellcheck source=scripts/lib/services/s3.sh
. "$(dirname "$0")/lib/services/s3.sh"
# shellcheck source=scripts/lib/services/users.sh
. "$(dirname "$0")/lib/services/users.sh"
# shellcheck source=scripts/lib/services/remove.sh
. "$(dirname "$0")/lib/services/remove.sh"

# ---- up and down -----------------------------------------------------------------------

up() {
    lock
    # Clean up if the user presses Ctrl-C before all services are up.
    trap 'remove_all; unlock_and_remove; exit 130' INT TERM HUP
    if ! is_up; then
        remove_all
        prepare_data
        echo "$host_network" >"$run/host-network"
        echo "$reachable" >"$run/reachable"
        read_settings
        forget_absent_services
        start_all || { remove_all; unlock_and_remove; die "gave up; the logs are in $log"; }
        write_env
    fi
    register_user
    if [ "$while_pid" ]; then watch_users; fi
    trap - INT TERM HUP
    say "up: $dir/env"
}

down() {
    lock
    remove_all
    # Kill the watcher processes. They would exit by themselves, but that takes up to a second.
    # shellcheck disable=SC2046  # a list of numbers
    kill -KILL $(marked LONGSHORE_WATCHES) 2>/dev/null || true
    unlock_and_remove
}

# While a process uses the services, one of them may be down on purpose: a test has killed it.
is_up() {
    local name
    [ -f "$dir/env" ] || return 1
    if in_use; then return 0; fi
    for name in rabbitmq postgres docker-1 docker-2 docker-3 registry s3; do
        [ ! -f "$run/$name.pid" ] || alive "$name" || return 1
    done
}

# Docker stores layers on overlay2, which does not work on another overlay. If this directory is on one (in a container,
# for example), the data is kept in memory.
prepare_data() {
    mkdir -p "$data" "$log" "$run"
    chmod 755 "$run"
    if [ "$(stat -f -c %T "$data")" = overlayfs ]; then
        say "$dir is on an overlay: its data will be in memory"
        mount -t tmpfs -o mode=755 longshore "$data"
    fi
}

# Ports are chosen once, so that a restarted service keeps its address.
read_settings() {
    local port
    [ -f "$run/ports" ] || for port in AMQP DIST EPMD POSTGRES REGISTRY S3; do
        echo "${port}_PORT=$(free_port)"
    done >"$run/ports"
    # shellcheck source=/dev/null
    . "$run/ports"
    HOST_NETWORK=$(cat "$run/host-network" 2>/dev/null || true)
    REACHABLE=$(cat "$run/reachable" 2>/dev/null || true)
}

# Clears the variables of services that do not answer, so that they are started.
forget_absent_services() {
    amqp_answers "${LONGSHORE_TEST_AMQP:=}" || LONGSHORE_TEST_AMQP=''
    postgres_answers "${LONGSHORE_TEST_POSTGRES:=}" || LONGSHORE_TEST_POSTGRES=''
    docker_answers "${LONGSHORE_TEST_DOCKER_1:=}" || LONGSHORE_TEST_DOCKER_1=''
    docker_answers "${LONGSHORE_TEST_DOCKER_2:=}" || LONGSHORE_TEST_DOCKER_2=''
    docker_answers "${LONGSHORE_TEST_DOCKER_3:=}" || LONGSHORE_TEST_DOCKER_3=''
    listening "${LONGSHORE_TEST_REGISTRY:=}" || LONGSHORE_TEST_REGISTRY=''
}

named() { [[ ,$only, == *,$1,* ]]; }
wanted() { [ -z "$only" ] || named "$1"; }

# Starts all services at the same time. The caller checks the result, so `set -e` has no effect in here and in all
# functions that this calls: they report a service that does not come up with `|| return 1`.
start_all() {
    local -a jobs=()
    local job
    # The registry needs the network namespace of the first engine.
    if [ -z "$HOST_NETWORK$LONGSHORE_TEST_DOCKER_1" ] && wanted docker-1; then netns_make 1; fi
    # Engines that start at the same time would each make the bridge.
    if [ "$HOST_NETWORK" ] && wanted docker-2; then host_bridge; fi
    if wanted rabbitmq; then rabbitmq_up & jobs+=($!); fi
    if wanted postgres; then postgres_up & jobs+=($!); fi
    if wanted docker-1; then docker_up_with_images 1 & jobs+=($!); fi
    if wanted docker-2; then docker_up_with_images 2 & jobs+=($!); fi
    if named docker-3; then docker_up 3 & jobs+=($!); fi
    if named s3; then s3_up & jobs+=($!); fi
    if wanted registry; then registry_up & jobs+=($!); fi
    for job in "${jobs[@]}"; do wait "$job" || return 1; done
}

# Moves the complete file into place, so that nobody reads a part of it.
write_env() {
    { printf '%s\n' "LONGSHORE_TEST_DIR=$dir" "LONGSHORE_TEST_MARK=$id"; cat "$run"/env.*; } >"$dir/env.new"
    mv "$dir/env.new" "$dir/env"
}

# ---- one service -----------------------------------------------------------------------

kill_one() {
    kill -KILL "$(pid_of "$1")"
    while alive "$1"; do sleep 0.05; done
    # Postgres's child processes exit a moment after the main process.
    if [ "$1" = postgres ]; then await 30 "the end of postgres" postgres_gone; fi
}

start_one() {
    lock
    read_settings
    case $1 in
        rabbitmq) rabbitmq_start ;;
        postgres) postgres_start ;;
        docker-[123]) docker_start "${1#docker-}" ;;
        registry) registry_start ;;
    esac
    update_pid "$1"
}

# Writes the new pid of a service into DIR/env.
update_pid() {
    local key
    key=LONGSHORE_TEST_$(echo "$1" | tr a-z- A-Z_)_PID
    sed "s/^$key=.*/$key=$(pid_of "$1")/" "$dir/env" >"$dir/env.new"
    mv "$dir/env.new" "$dir/env"
}

# ---- command line ----------------------------------------------------------------------

[ $# -ge 2 ] || usage
verb=$1
[[ $verb =~ ^(up|down|env|kill|start|watch)$ ]] || usage
if [ "$(id -u)" != 0 ] && [ "$verb" != env ]; then
    have sudo || die "needs root: it starts Docker Engines in network namespaces"
    exec sudo --preserve-env=DOCKER_STORE,GOGC,LONGSHORE_TEST_AMQP,LONGSHORE_TEST_POSTGRES,LONGSHORE_TEST_DOCKER_1,LONGSHORE_TEST_DOCKER_2,LONGSHORE_TEST_REGISTRY "$0" "$@"
fi
if [ "$verb" = up ]; then mkdir -p "$2"; fi
# The directory may be missing: `down` also works after somebody has removed it.
dir=$(realpath -m "$2")
[[ $dir != *[[:space:]]* ]] || die "$dir: the path must not contain spaces"
services_init
shift 2

while_pid='' only='' host_network='' reachable='' name=''
while [ $# -gt 0 ]; do
    case $verb:$1 in
        up:--while) while_pid=${2:?a process id}; shift ;;
        up:--only) only=${2:?names}; shift ;;
        up:--host-network) host_network=1 ;;
        up:--reachable) reachable=1 ;;
        kill:rabbitmq | kill:postgres | kill:docker-[123] | kill:registry) name=$1 ;;
        start:rabbitmq | start:postgres | start:docker-[123] | start:registry) name=$1 ;;
        *) usage ;;
    esac
    shift
done

case $verb in
    up) up ;;
    down) down ;;
    watch) watch ;;
    env) sed 's/^/export /' "$dir/env" ;;
    kill) kill_one "${name:?which}" ;;
    start) start_one "${name:?which}" ;;
esac
