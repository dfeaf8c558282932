# shellcheck shell=bash
# RabbitMQ: a node with its own data, ports and port mapper. If `--only` also names rabbitmq-metrics, its Prometheus
# plugin listens at LONGSHORE_TEST_RABBITMQ_METRICS.

# A broker answers a protocol header with a frame of type 1. This is faster than rabbitmqctl, which starts an Erlang VM.
amqp_answers() {
    local address=${1#*://} first
    [ "$address" ] || return 1
    address=${address##*@} address=${address%%/*}
    [[ $address == *:* ]] || address=$address:5672
    # shellcheck disable=SC2016  # the inner shell expands it
    first=$(timeout 2 bash -c '
        exec 3<>"/dev/tcp/$1/$2"; printf "AMQP\0\0\11\1" >&3; head -c1 <&3 | od -An -tu1
    ' - "${address%:*}" "${address##*:}" 2>/dev/null) && [ "${first// /}" = 1 ]
}

rabbitmq_env() {
    local home=$data/rabbitmq address=127.0.0.1
    if [ "${REACHABLE:-}" ]; then address=0.0.0.0; fi
    # The node gets its own Erlang port mapper. The machine's port mapper may serve other nodes, and would outlive this
    # node.
    cat <<END
HOME=$home
ERL_EPMD_PORT=$EPMD_PORT
ERL_EPMD_ADDRESS=127.0.0.1
RABBITMQ_NODENAME=longshore@localhost
RABBITMQ_NODE_IP_ADDRESS=$address
RABBITMQ_NODE_PORT=$AMQP_PORT
RABBITMQ_DIST_PORT=$DIST_PORT
RABBITMQ_CONF_ENV_FILE=$home/none
RABBITMQ_CONFIG_FILE=$home/rabbitmq
RABBITMQ_ENABLED_PLUGINS_FILE=$home/plugins
RABBITMQ_MNESIA_BASE=$home/mnesia
RABBITMQ_LOG_BASE=$log
RABBITMQ_LOGS=-
RABBITMQ_PID_FILE=$home/pid
LANG=C.UTF-8
END
}

rabbitmq_prepare() {
    local home=$data/rabbitmq
    mkdir -p "$home/mnesia"
    : >"$home/none"
    echo '[].' >"$home/plugins"
    # By default a broker blocks its publishers when the machine's disk is nearly full.
    printf '%s\n' 'disk_free_limit.absolute = 50MB' 'log.console.level = info' >"$home/rabbitmq.conf"
    # By default the user guest may connect only from loopback.
    if [ "${REACHABLE:-}" ]; then echo 'loopback_users = none' >>"$home/rabbitmq.conf"; fi
    rabbitmq_env >"$home/env"
    cat >"$dir/rabbitmqctl" <<END
#!/bin/sh
# rabbitmqctl for the node of this directory.
set -a; . "$home/env"; set +a
exec /usr/lib/rabbitmq/bin/rabbitmqctl "\$@"
END
    chmod +x "$dir/rabbitmqctl"
}

# rabbitmq_enable_metrics PORT. Only on request: the plugin slows down every start.
rabbitmq_enable_metrics() {
    local home=$data/rabbitmq
    echo '[rabbitmq_prometheus].' >"$home/plugins"
    # By default a queue's metrics are up to 5 s old.
    printf '%s\n' 'prometheus.tcp.ip = 127.0.0.1' "prometheus.tcp.port = $1" 'collect_statistics_interval = 1000' \
        >>"$home/rabbitmq.conf"
}

# Calls the script behind Debian's wrapper, which would use the machine's user and directories. With
# RUNNING_UNDER_SYSTEMD it execs the broker, so that the noted pid is the broker's own.
rabbitmq_start() {
    local -a settings
    mapfile -t settings <"$data/rabbitmq/env"
    if ! alive epmd; then
        spawn epmd epmd -port "$EPMD_PORT" -address 127.0.0.1
        await_service epmd listening "$EPMD_PORT" || return 1
    fi
    spawn rabbitmq env "${settings[@]}" RUNNING_UNDER_SYSTEMD=1 /usr/lib/rabbitmq/bin/rabbitmq-server
    await_service rabbitmq amqp_answers "amqp://127.0.0.1:$AMQP_PORT"
}

rabbitmq_up() {
    local metrics_port=''
    if [ "$LONGSHORE_TEST_AMQP" ]; then
        echo "LONGSHORE_TEST_AMQP=$LONGSHORE_TEST_AMQP" >"$run/env.rabbitmq"
        return
    fi
    rabbitmq_prepare || return 1
    if [ "$RABBITMQ_METRICS" ]; then
        metrics_port=$(free_port)
        rabbitmq_enable_metrics "$metrics_port"
    fi
    rabbitmq_start || return 1
    cat >"$run/env.rabbitmq" <<END
LONGSHORE_TEST_AMQP=amqp://guest:guest@127.0.0.1:$AMQP_PORT
LONGSHORE_TEST_RABBITMQ_PID=$(pid_of rabbitmq)
LONGSHORE_TEST_RABBITMQCTL=$dir/rabbitmqctl
END
    if [ "$metrics_port" ]; then
        await_service rabbitmq listening "$metrics_port" || return 1
        echo "LONGSHORE_TEST_RABBITMQ_METRICS=127.0.0.1:$metrics_port" >>"$run/env.rabbitmq"
    fi
}
