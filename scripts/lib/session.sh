# shellcheck shell=bash
# For scripts that start something and must stop it: test.sh, chaos.sh, bench.sh, demo.sh. Sourced after common.sh.

# at_exit FUNCTION: calls FUNCTION when the script ends, also by Ctrl-C. It gets the exit code.
at_exit() {
    # shellcheck disable=SC2064  # the name is expanded now
    trap "finish $1" EXIT
    trap 'exit 130' INT TERM HUP
}

finish() {
    local rc=$?
    trap '' INT TERM HUP
    end_group
    "$1" "$rc"
    exit "$rc"
}

# only_one FILE WHAT: ends the script if another script of this checkout holds the lock FILE. The lock is file
# descriptor 8; close it (8>&-) for processes that outlive the script.
only_one() {
    exec 8>"$1"
    flock -n 8 || die "$2 of this checkout is running already"
}

# load_env FILE: exports the variables in FILE.
load_env() {
    set -a
    # shellcheck source=/dev/null
    . "$1"
    set +a
}

# in_group COMMAND...: runs it in a process group of its own. Otherwise bash would handle a signal only after the
# command has ended; this way the EXIT trap ends the command and everything that it started. LONGSHORE_SERVICES marks
# them, so that services.sh finds them if this script is killed.
group=''
in_group() {
    local rc=0
    set -m
    env "LONGSHORE_SERVICES=${LONGSHORE_TEST_MARK:-}" "$@" </dev/null &
    group=$!
    set +m
    wait "$group" || rc=$?
    group=''
    return "$rc"
}

end_group() {
    [ "$group" ] || return 0
    kill -TERM -- "-$group" 2>/dev/null || true
    await 10 "the end of the interrupted command" group_gone || kill -KILL -- "-$group" 2>/dev/null || true
}

group_gone() { ! kill -0 -- "-$group" 2>/dev/null; }
