# shellcheck shell=bash
# Removes everything that belongs to the services of a directory, also after a crash.

cgroups() { find /sys/fs/cgroup -depth -type d -path "*/longshore-$id-[123]*" 2>/dev/null || true; }

# Prints the processes in containers.
contained() {
    local group
    for group in $(cgroups); do cat "$group/cgroup.procs" 2>/dev/null || true; done | sort -u
}

# Repeats the kill until no process is left: one may fork in between, and one that waits for a slow disk dies late.
kill_all() {
    local until=$((SECONDS + 120)) pids
    while pids="$(marked) $(contained)" && [ "${pids//[[:space:]]/}" ]; do
        # shellcheck disable=SC2086  # a list of numbers
        kill -KILL $pids 2>/dev/null || true
        [ "$SECONDS" -lt "$until" ] || { say "still running: $pids"; return 1; }
        sleep 0.1
    done
}

# Prints the mount points below our directories, the innermost first.
mounts() {
    awk -v data="$data" -v run="$run" '
        index($5, data "/") == 1 || $5 == data || index($5, run "/") == 1 { print $5 }
    ' /proc/self/mountinfo | tac
}

unmount_all() {
    local point
    for point in $(mounts); do umount "$point" 2>/dev/null || umount -l "$point" || true; done
}

# All containerd instances keep their shims' sockets in one directory. Each instance's state directory lists which
# sockets belong to it.
remove_shim_sockets() {
    local address
    for address in "$run"/c[123]/io.containerd.runtime.v2.task/*/*/address; do
        [ -f "$address" ] || continue
        rm -f "$(sed 's,^unix://,,' "$address")"
    done
}

remove_networks() {
    local n
    for n in 1 2 3; do
        if [ -e "/run/netns/longshore-$id-$n" ]; then ip netns delete "longshore-$id-$n"; fi
    done
    ip link delete "ls-$id" 2>/dev/null || true
}

# Removes everything but the logs.
remove_all() {
    local group
    kill_all
    remove_shim_sockets
    unmount_all
    remove_networks
    for group in $(cgroups); do rmdir "$group" 2>/dev/null || true; done
    rm -rf --one-file-system "$data" "$run" "$dir/env" "$dir/rabbitmqctl"
}
