# shellcheck shell=bash
# Starts the services that `up` was asked for and that the directory does not have yet.

all_services=(rabbitmq postgres docker-1 docker-2 docker-3 registry s3)

named() { [[ ,$only, == *,$1,* ]]; }

wanted() {
    case $1 in
        docker-3 | s3) named "$1" ;;
        *) [ -z "$only" ] || named "$1" ;;
    esac
}

# A service's variables are written when it is ready, and they stay if a test kills it. So it is not started again here.
added() { [ -f "$run/env.$1" ]; }
missing() { wanted "$1" && ! added "$1"; }

# Starts the missing services at the same time. The caller checks the result, so `set -e` has no effect in here and in
# all functions that this calls: they report a service that does not come up with `|| return 1`.
start_missing() {
    local -a names=() jobs=()
    local name job rc=0
    for name in "${all_services[@]}"; do
        if missing "$name"; then names+=("$name"); fi
    done
    [ ${#names[@]} -gt 0 ] || return 0
    kill_unfinished
    choose_ports "${names[@]}"
    read_settings
    forget_absent_services
    prepare_networks
    for name in "${names[@]}"; do
        case $name in
            docker-*) docker_up "${name#docker-}" & ;;
            *) "${name}_up" & ;;
        esac
        jobs+=($!)
    done
    for job in "${jobs[@]}"; do wait "$job" || rc=1; done
    kill_unfinished
    return "$rc"
}

# Kills the services whose start has failed or was interrupted, so that they can be started again.
kill_unfinished() {
    local name
    for name in "${all_services[@]}"; do
        if added "$name"; then continue; fi
        if alive "$name"; then kill_one "$name"; fi
        rm -f "$run/$name.pid"
    done
}

# choose_ports NAME...: a free port is reserved only for minutes, so it is chosen when its service is added. It is
# stored, so that a restarted service keeps its address.
choose_ports() {
    local -A ports=([rabbitmq]='AMQP DIST' [postgres]=POSTGRES [registry]=REGISTRY [s3]=S3)
    local name port
    # The port mapper of an earlier, failed start is used again.
    alive epmd || ports[rabbitmq]+=' EPMD'
    for name; do
        for port in ${ports[$name]:-}; do echo "${port}_PORT=$(free_port)"; done
    done >>"$run/ports"
}

# Stores the options that all later starts must follow. An option cannot be given to a service that runs already.
write_settings() {
    if [ "$host_network" ]; then turn_on host-network docker-1 docker-2 docker-3 registry; fi
    if [ "$reachable" ]; then turn_on reachable rabbitmq; fi
    if named rabbitmq-metrics; then turn_on rabbitmq-metrics rabbitmq; fi
}

# turn_on SETTING SERVICE...
turn_on() {
    local setting=$1 name
    if [ -s "$run/$setting" ]; then return; fi
    for name in "${@:2}"; do
        [ ! -f "$run/$name.pid" ] || die "$name was started in $dir without $setting"
    done
    echo 1 >"$run/$setting"
}

read_settings() {
    # shellcheck source=/dev/null
    if [ -f "$run/ports" ]; then . "$run/ports"; fi
    HOST_NETWORK=$(cat "$run/host-network" 2>/dev/null || true)
    REACHABLE=$(cat "$run/reachable" 2>/dev/null || true)
    RABBITMQ_METRICS=$(cat "$run/rabbitmq-metrics" 2>/dev/null || true)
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

# Makes the networks that several services share. Services that start at the same time would each try to make them.
prepare_networks() {
    if [ "$HOST_NETWORK" ]; then
        if missing docker-2 || missing docker-3; then host_bridge; fi
    elif [ -z "$LONGSHORE_TEST_DOCKER_1" ] && ! added docker-1; then
        # The registry listens in the network namespace of the first engine, even if that engine is added later.
        if wanted docker-1 || wanted registry; then netns_make 1; fi
    fi
}
