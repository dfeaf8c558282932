# shellcheck shell=bash
# The processes of one directory's services. Sourced by services.sh, which sets `dir` (absolute, without spaces).
#
# Everything can be found from `dir` alone, so `down` works after a crash too:
#   processes   have LONGSHORE_SERVICES=<id> in their environment
#   containers  are in cgroups below /longshore-<id>-<n>
#   sockets     are in /run/longshore-<id>: the path of a unix socket has at most 108 bytes
#   networks    namespaces (and a bridge) are named longshore-<id>-<n>

services_init() {
    : "${dir:?}"
    id=$(printf %s "$dir" | sha256sum | cut -c1-8)
    run=/run/longshore-$id
    data=$dir/data
    log=$dir/log
}

# spawn NAME COMMAND...: starts a daemon in its own session, so that only this script receives a Ctrl-C. The daemon gets
# LONGSHORE_SERVICES in its environment, does not inherit our lock, and has its pid written to a file.
spawn() {
    local name=$1
    shift
    LONGSHORE_SERVICES=$id setsid "$@" >>"$log/$name.log" 2>&1 </dev/null 9>&- &
    echo $! >"$run/$name.pid"
}

pid_of() { cat "$run/$1.pid" 2>/dev/null; }

# A zombie is not alive. In a container whose process 1 reaps nobody, zombies stay for ever.
alive() { kill -0 "$(pid_of "$1")" 2>/dev/null && ! grep -q '^State:.Z' "/proc/$(pid_of "$1")/status" 2>/dev/null; }

# await_service NAME COMMAND...: repeats COMMAND until it succeeds, as long as the service's process lives. The time
# limit allows for a machine that is busy compiling.
await_service() {
    local name=$1 seconds=300 until=$((SECONDS + 300))
    shift
    until "$@" >/dev/null 2>&1; do
        if [ "$SECONDS" -ge "$until" ] || ! alive "$name"; then
            say "$name did not come up within $seconds s; the end of its log:"
            tail -n 20 "$log/$name.log" >&2
            return 1
        fi
        sleep 0.1
    done
}

# Prints the processes that are marked: daemons, shims that outlived their engine, and everything that was started with
# LONGSHORE_SERVICES=$LONGSHORE_TEST_MARK.
marked() {
    local file name=${1:-LONGSHORE_SERVICES}
    # shellcheck disable=SC2013  # names of /proc, without spaces
    for file in $(grep -lsz "^$name=$id\$" /proc/[0-9]*/environ); do
        file=${file#/proc/} file=${file%/environ}
        [ "$file" = "$$" ] || [ "$file" = "$BASHPID" ] || echo "$file"
    done
}
