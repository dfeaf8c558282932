# shellcheck shell=bash
# Tracks who is using a directory's services: the lock, and the processes that were named with --while.

# `down` removes the lock file. So a process that gets the lock must check that the file is still at this path.
lock() {
    local file=/run/lock/longshore-$id
    mkdir -p /run/lock
    while :; do
        exec 9>"$file"
        flock 9
        [ "$(stat -Lc %i /proc/self/fd/9)" = "$(stat -c %i "$file" 2>/dev/null)" ] && return
    done
}

unlock_and_remove() { rm -f "/run/lock/longshore-$id"; exec 9>&-; }

# Prints the start time of a process. A pid is used again, but not with the same start time.
start_time() { sed 's/.*) //' "/proc/$1/stat" 2>/dev/null | cut -d' ' -f20; }

# Whether a process that was named with --while is still running. Forgets those that have ended.
in_use() {
    local user rc=1
    for user in "$run"/users/[0-9]*; do
        [ -e "$user" ] || continue
        if [ "$(start_time "${user##*/}")" = "$(cat "$user")" ]; then rc=0; else rm -f "$user"; fi
    done
    return "$rc"
}

users_left() { [ -e "$run/users/forever" ] || in_use; }

# A process that adds services in several calls gets one watcher.
register_user() {
    local user=$run/users/${while_pid:-forever}
    mkdir -p "$run/users"
    if [ -z "$while_pid" ]; then
        : >"$user"
    elif [ ! -f "$user" ] || [ "$(cat "$user")" != "$(start_time "$while_pid")" ]; then
        start_time "$while_pid" >"$user"
        watch_users
    fi
}

# Starts a watcher that removes the services once no process is using them. The watcher is tagged with a different
# variable than the services, because it must survive their removal.
watch_users() {
    LONGSHORE_SERVICES='' LONGSHORE_WATCHES=$id setsid "$0" watch "$dir" >/dev/null 2>&1 </dev/null 9>&- &
}

watch() {
    while sleep 1; do
        [ -d "$run" ] || return 0
        users_left || break
    done
    lock
    # Check again, because another process may have started using the services while the watcher waited for the lock.
    users_left || remove_all
    [ -d "$run" ] || unlock_and_remove
}
