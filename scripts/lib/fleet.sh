# shellcheck shell=bash
# A coordinator and a worker of any release. Sourced after common.sh, with the variables of the tests' services. Call
# stop_fleet at the script's exit.

fleet=()

# start_fleet DIR COORDINATOR WORKER ARGUMENTS...: starts both binaries, waits until they are ready, and exports what
# clients need. Logs and state are in DIR, and the queues are named after DIR; ARGUMENTS are the coordinator's.
start_fleet() {
    local dir=$1 coordinator=$2 worker=$3 address
    shift 3
    address=127.0.0.1:$(free_port)
    export LONGSHORE_AMQP=$LONGSHORE_TEST_AMQP LONGSHORE_PREFIX=released-${dir##*/} LONGSHORE_COORDINATOR=http://$address
    # Empty the logs, because they may still contain "ready" from an earlier fleet in this directory.
    truncate --size 0 "$dir"/{coordinator,worker}.log
    "$coordinator" coordinator --listen "$address" --state "$dir/coordinator" "$@" >"$dir/coordinator.log" 2>&1 &
    fleet+=($!)
    "$worker" worker --docker "$LONGSHORE_TEST_DOCKER_1" --state "$dir/worker" >"$dir/worker.log" 2>&1 &
    fleet+=($!)
    await 60 "coordinator and worker" fleet_ready "$dir" || { tail "$dir/coordinator.log" "$dir/worker.log" >&2; return 1; }
}

fleet_ready() { grep -q ': ready' "$1/coordinator.log" && grep -q ': ready' "$1/worker.log"; }

stop_fleet() {
    local pid
    for pid in "${fleet[@]}"; do kill -TERM "$pid" 2>/dev/null || true; done
    for pid in "${fleet[@]}"; do wait "$pid" || true; done
    fleet=()
}
