# shellcheck shell=bash
# Docker Engines, each with its own containerd and network, and the image registry beside the first one.

# Without an address, docker would ask its default engine.
docker_answers() {
    [ "$1" ] && DOCKER_HOST=$1 timeout 5 "$(docker_path)" version >/dev/null 2>&1
}

# ---- networks -------------------------------------------------------------------

# Runs a command in a network namespace. `ip netns exec` would mount a new /sys, which hides the cgroups.
in_netns() { nsenter --net="/run/netns/longshore-$id-$1" "${@:2}"; }

netns_make() {
    ip netns list | grep -qw "longshore-$id-$1" && return
    ip netns add "longshore-$id-$1"
    in_netns "$1" ip link set lo up
}

# An engine in the host's network gets its own bridge and leaves iptables alone. With `--bridge=none` or the default, it
# would remove or share the docker0 of an engine that runs already.
host_bridge() {
    ip link show "ls-$id" >/dev/null 2>&1 && return
    ip link add "ls-$id" type bridge
    # Derive the subnet from the directory's id, so that two sets of services are unlikely to collide.
    ip addr add "10.213.$((16#${id:0:2})).1/24" dev "ls-$id"
    ip link set "ls-$id" up
}

# ---- engine ---------------------------------------------------------------------

# For each container and commit, dockerd re-executes itself, and the new process collects garbage before it does
# anything else. A higher GOGC avoids that, and saves a fifth of their CPU time. Scripts that measure Docker set Go's
# default, GOGC=100.
export GOGC=${GOGC:-400}

# containerd_start N: the containerd of engine N. Otherwise dockerd would use the machine's containerd, if one runs, and
# share its container names with all other engines there.
containerd_start() {
    local n=$1
    cat >"$data/containerd-$n.toml" <<END
version = 2
root = "$data/containerd-$n"
state = "$run/c$n"
disabled_plugins = ["io.containerd.grpc.v1.cri"]
[grpc]
  address = "$run/c$n.sock"
END
    spawn "containerd-$n" "${enter[@]}" containerd --config "$data/containerd-$n.toml"
    await_service "containerd-$n" test -S "$run/c$n.sock"
}

# docker_flags N
docker_flags() {
    local n=$1
    printf '%s\n' --host "unix://$run/d$n.sock" --containerd "$run/c$n.sock" \
        --data-root "$data/docker-$n" --exec-root "$run/d$n" --pidfile "$run/dockerd-$n.pid" \
        --group "${SUDO_GID:-0}" --config-file "$data/docker-$n.json" \
        --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent "/longshore-$id-$n"
    # With this flag the containerd store does not start.
    [ "${DOCKER_STORE:-}" = containerd ] || printf '%s\n' --storage-driver overlay2
    if [ "${HOST_NETWORK:-}" ]; then
        # Engines share the bridge, so each gives out its own quarter of the addresses.
        printf '%s\n' --bridge "ls-$id" --iptables=false --ip6tables=false --ip-masq=false \
            --fixed-cidr "10.213.$((16#${id:0:2})).$((n * 64))/26"
    fi
}

# Configures gVisor as docs/guides/untrusted.md describes, plus two gVisor configurations that Longshore must refuse.
runtimes() {
    local runsc
    runsc=$(command -v runsc) || return 0
    runtime() { echo "\"$1\": {\"path\": \"$runsc\", \"runtimeArgs\": [\"--network=none\", $2]}"; }
    runtime runsc '"--host-uds=open", "--overlay2=none"'
    echo ", $(runtime runsc-closed '"--overlay2=none"')"
    echo ", $(runtime runsc-overlay '"--host-uds=open", "--overlay2=root:memory"')"
}

# podman_start N: Podman's service for Docker's API, with its own storage, networks and settings.
podman_start() {
    local n=$1
    mkdir -p "$data/docker-$n"
    cat >"$data/podman-$n.conf" <<END
[containers]
# Builds would ask for a million open files, which not every machine grants.
default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=32768:32768"]
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
END
    # Podman's usual runtime, crun, refuses a machine that has both versions of cgroups.
    [ ! -d /sys/fs/cgroup/unified ] || echo 'runtime = "runc"' >>"$data/podman-$n.conf"
    printf '[[registry]]\nlocation = "127.0.0.1"\ninsecure = true\n' >"$data/registries.conf"
    # After an OOM kill, Podman's monitor leaves a file in its working directory.
    spawn "docker-$n" "${enter[@]}" env -C "$data" CONTAINERS_CONF_OVERRIDE="$data/podman-$n.conf" \
        CONTAINERS_REGISTRIES_CONF="$data/registries.conf" podman --root "$data/docker-$n" --runroot "$run/d$n" \
        --tmpdir "$run/p$n" --network-config-dir "$data/docker-$n/networks" system service --time 0 "unix://$run/d$n.sock"
}

# dockerd_start N
dockerd_start() {
    local n=$1
    local -a flags
    local settings
    # Engines before 24 derive their id from a key in /etc/docker. With the same key, workers would take both engines
    # for one host.
    if dockerd --version | grep -qE 'version (1[0-9]|2[0-3])\.'; then
        settings="\"deprecated-key-path\": \"$data/docker-$n.key\""
    elif [ "${DOCKER_STORE:-}" = containerd ]; then
        settings='"features": {"cdi": true, "containerd-snapshotter": true}'
    else
        settings='"features": {"cdi": true}'
    fi
    echo "{$settings, \"runtimes\": {$(runtimes)}}" >"$data/docker-$n.json"
    mapfile -t flags < <(docker_flags "$n")
    alive "containerd-$n" || containerd_start "$n" || return 1
    # A killed engine leaves its pid file, and dockerd refuses to start if that pid is used again.
    rm -f "$run/dockerd-$n.pid"
    spawn "docker-$n" "${enter[@]}" dockerd "${flags[@]}"
}

docker_start() {
    local n=$1
    local -a enter=()
    if [ "${HOST_NETWORK:-}" ]; then
        host_bridge
    else
        netns_make "$n"
        enter=(nsenter "--net=/run/netns/longshore-$id-$n")
    fi
    if [ "${DOCKER_STORE:-}" = podman ]; then podman_start "$n"; else dockerd_start "$n"; fi || return 1
    await_service "docker-$n" docker_answers "unix://$run/d$n.sock"
}

docker_up() {
    local n=$1 variable=LONGSHORE_TEST_DOCKER_$1
    local address=${!variable}
    local -a pid=()
    if [ -z "$address" ]; then
        docker_start "$n" || return 1
        address=unix://$run/d$n.sock
        pid=("${variable}_PID=$(pid_of "docker-$n")")
    fi
    if [ "$base_images" ]; then DOCKER_HOST=$address "$root/scripts/base-image.sh" test || return 1; fi
    printf '%s\n' "$variable=$address" "${pid[@]}" >"$run/env.docker-$n"
}

# ---- registry -------------------------------------------------------------------

# The registry listens on the loopback of the first engine's network namespace: engines trust 127.0.0.1 without TLS. The
# machine itself cannot reach it, so push and pull with that engine.
registry_start() {
    local -a enter=()
    cat >"$data/registry.yml" <<END
version: 0.1
log: {level: info}
storage:
  filesystem: {rootdirectory: $data/registry}
  delete: {enabled: true}
http: {addr: "127.0.0.1:$REGISTRY_PORT"}
END
    if [ -e "/run/netns/longshore-$id-1" ]; then
        enter=(nsenter "--net=/run/netns/longshore-$id-1")
    fi
    spawn registry "${enter[@]}" docker-registry serve "$data/registry.yml"
    await_service registry "${enter[@]}" bash -c "exec 3<>/dev/tcp/127.0.0.1/$REGISTRY_PORT"
}

registry_up() {
    if [ "$LONGSHORE_TEST_REGISTRY" ]; then
        echo "LONGSHORE_TEST_REGISTRY=$LONGSHORE_TEST_REGISTRY" >"$run/env.registry"
        return
    fi
    registry_start || return 1
    cat >"$run/env.registry" <<END
LONGSHORE_TEST_REGISTRY=127.0.0.1:$REGISTRY_PORT
LONGSHORE_TEST_REGISTRY_PID=$(pid_of registry)
END
}
