#!/usr/bin/env bash
# Starts RabbitMQ, Postgres, two Docker Engines and an image registry for one directory. They have their own ports and
# sockets, so two checkouts can run side by side, and the machine's own services are not touched.
#
#   services.sh up DIR [--while PID] [--only NAME,...] [--base-images] [--host-network] [--reachable]
#   services.sh env DIR            prints `export` lines
#   services.sh kill DIR NAME      kills one (SIGKILL): rabbitmq, postgres, docker-1, docker-2, registry
#   services.sh start DIR NAME     starts it again at its old address
#   services.sh down DIR           stops and removes everything but DIR/log
#
# `up` writes DIR/env, lines of NAME=value. Run again, it adds the services that DIR does not have yet, and leaves alone
# those that run or were killed with `kill`. It uses a service that LONGSHORE_TEST_AMQP, _POSTGRES, _DOCKER_1, _DOCKER_2
# or _REGISTRY names, if that service answers. With DOCKER_STORE=containerd, Engines of version 24 or newer use the
# containerd image store in place of overlay2. With DOCKER_STORE=podman, the Engines are Podman.
#
#   --only NAME,...  start these, or `none`. A third Engine (docker-3) and an S3 server (s3) start only if named here;
#                    rabbitmq-metrics enables RabbitMQ's Prometheus plugin
#   --base-images    the engines that this call adds get the tests' base images, as they do without --only
#   --while PID      stop everything when the last such process has ended; without it, `down` does
#   --host-network   the engines use the host's network instead of a network namespace each
#   --reachable      RabbitMQ listens on all addresses, for users in other network namespaces
#
# --host-network, --reachable and rabbitmq-metrics also apply to the services that later calls add.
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
# shellcheck source=scripts/lib/services/start.sh
. "$(dirname "$0")/lib/services/start.sh"
# shellcheck source=scripts/lib/services/users.sh
. "$(dirname "$0")/lib/services/users.sh"
# shellcheck source=scripts/lib/services/remove.sh
. "$(dirname "$0")/lib/services/remove.sh"

# ---- up and down -----------------------------------------------------------------------

up() {
    lock
    if is_up; then add_services; else create; fi
    register_user
    say "up: $dir/env"
}

create() {
    # Clean up if the user presses Ctrl-C before all services are up.
    trap 'remove_all; unlock_and_remove; exit 130' INT TERM HUP
    remove_all
    prepare_data
    write_settings
    start_missing || { remove_all; unlock_and_remove; die "gave up; the logs are in $log"; }
    write_env
    trap - INT TERM HUP
}

# Other processes may be using the directory, so a failure or a Ctrl-C removes nothing.
add_services() {
    local rc=0
    write_settings
    start_missing || rc=$?
    write_env
    [ "$rc" = 0 ] || die "gave up; the logs are in $log"
}

down() {
    lock
    remove_all
    # Kill the watcher processes. They would exit by themselves, but that takes up to a second.
    # shellcheck disable=SC2046  # a list of numbers
    kill -KILL $(marked LONGSHORE_WATCHES) 2>/dev/null || true
    unlock_and_remove
}

# Whether the directory can be used as it is. While it has a user, a test may have killed a service on purpose.
is_up() {
    local name
    [ -f "$dir/env" ] && [ -d "$run" ] || return 1
    if in_use; then return 0; fi
    for name in "${all_services[@]}"; do
        if [ -f "$run/$name.killed" ] && users_left; then continue; fi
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

# Moves the complete file into place, so that nobody reads a part of it.
write_env() {
    local name
    {
        printf '%s\n' "LONGSHORE_TEST_DIR=$dir" "LONGSHORE_TEST_MARK=$id"
        for name in "${all_services[@]}"; do
            if added "$name"; then cat "$run/env.$name"; fi
        done
    } >"$dir/env.new"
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
    rm -f "$run/$1.killed"
    update_pid "$1"
}

# Writes the new pid of a service into DIR/env, and into the part from which the next `up` writes DIR/env. After a
# simulated power cut, that part is gone.
update_pid() {
    local key change
    key=LONGSHORE_TEST_$(echo "$1" | tr a-z- A-Z_)_PID
    change="s/^$key=.*/$key=$(pid_of "$1")/"
    if added "$1"; then sed -i "$change" "$run/env.$1"; fi
    sed "$change" "$dir/env" >"$dir/env.new"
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

while_pid='' only='' base_images='' host_network='' reachable='' name=''
while [ $# -gt 0 ]; do
    case $verb:$1 in
        up:--while) while_pid=${2:?a process id}; shift ;;
        up:--only) only=${2:?names}; shift ;;
        up:--base-images) base_images=1 ;;
        up:--host-network) host_network=1 ;;
        up:--reachable) reachable=1 ;;
        kill:rabbitmq | kill:postgres | kill:docker-[123] | kill:registry) name=$1 ;;
        start:rabbitmq | start:postgres | start:docker-[123] | start:registry) name=$1 ;;
        *) usage ;;
    esac
    shift
done
[ "$only" ] || base_images=1

case $verb in
    up) up ;;
    down) down ;;
    watch) watch ;;
    env) sed 's/^/export /' "$dir/env" ;;
    kill) : >"$run/${name:?which}.killed"; kill_one "$name" ;;
    start) start_one "${name:?which}" ;;
esac
