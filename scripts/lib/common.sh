# shellcheck shell=bash
# What all scripts here share. Sourced, never run.

# Debian installs daemons and network tools into sbin, which a plain user's PATH lacks.
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/longshore
target=${CARGO_TARGET_DIR:-target}
# cargo runs in the root and resolves a relative directory there.
[[ $target == /* ]] || target=$root/$target
export root cache target
# setup.sh installs tools here that Debian lacks.
PATH=$PATH:$cache/bin

say() { printf '%s: %s\n' "${0##*/}" "$*" >&2; }
die() { say "$*"; exit 1; }
have() { command -v "$1" >/dev/null 2>&1; }

# Prints the comment at the top of the running script, and exits.
usage() { sed -n '2,/^set /{s/^# \{0,1\}//;/^set /d;p}' "$0" >&2; exit 2; }

# Runs a command as root. The caller tells the user why.
as_root() {
    if [ "$(id -u)" = 0 ]; then "$@"
    elif have sudo; then sudo "$@"
    else die "needs root for: $*"
    fi
}

# await SECONDS WHAT COMMAND...: repeats COMMAND until it succeeds.
await() {
    local until=$((SECONDS + $1)) what=$2
    shift 2
    until "$@"; do
        [ "$SECONDS" -lt "$until" ] || { say "$what: not there in time"; return 1; }
        sleep 0.1
    done
}

# take_turn NAME: locks the part NAME of the cache until this script ends or calls end_turn. The lock is needed because
# suites run concurrently.
take_turn() {
    mkdir -p "$cache/locks"
    [ -e "$cache/locks/$1" ] || : >"$cache/locks/$1"
    exec 7<"$cache/locks/$1"
    flock 7
}

end_turn() { flock --unlock 7; exec 7<&-; }

# ---- the binary -------------------------------------------------------------------

# binary_of PROFILE: prints the path of LONGSHORE_TEST_BINARY, or else builds the program.
binary_of() {
    if [ "$1" = dist ] && [ -z "${LONGSHORE_TEST_BINARY:-}" ] && installed_binary; then return; fi
    [ "${LONGSHORE_TEST_BINARY:-}" ] || (cd "$root" && cargo build --profile "$1" --locked >&2) || return
    echo "${LONGSHORE_TEST_BINARY:-$target/${1/#dev/debug}/longshore}"
}

# Prints the path of the optimised program that install-commit.sh has built from exactly these sources, or fails.
installed_binary() {
    local commit
    commit=$(git -C "$root" rev-parse HEAD 2>/dev/null) && [ -z "$(git -C "$root" status --porcelain)" ] &&
        ls "$target/installed/$commit/bin/longshore" 2>/dev/null
}

# The program that the demo and most tests share.
test_binary() { binary_of dev; }

# test_program PACKAGE TEST: builds that test program, and prints its path.
test_program() {
    (cd "$root" && cargo test --quiet --locked --no-run --package "$1" --test "$2" --message-format json-render-diagnostics) |
        sed -n "s|.*\"executable\":\"\([^\"]*/$2-[0-9a-f]*\)\".*|\1|p" | grep .
}

# ---- ports ------------------------------------------------------------------------

# listening PORT | HOST:PORT
listening() {
    local host=127.0.0.1
    [[ $1 != *:* ]] || host=${1%:*}
    [ "$1" ] && (exec 3<>"/dev/tcp/$host/${1##*:}") 2>/dev/null
}

# Prints a port on which nobody listens. It lies below Linux's ephemeral range (from 32768), so that no outgoing
# connection takes it before the service does. A port is not given out again for five minutes, here or by the tests
# (tests/src/ports.rs).
free_port() {
    local port given=${TMPDIR:-/tmp}/longshore-ports-$UID
    mkdir -p "$given" || die "cannot create $given"
    find "$given" -type f -mmin +5 -delete 2>/dev/null || true
    while port=$((20000 + RANDOM % 12000)); do
        if ! (set -o noclobber && : >"$given/$port") 2>/dev/null; then
            [ -e "$given/$port" ] || die "cannot write to $given"
        elif ! listening "$port"; then
            echo "$port"
            return
        fi
    done
}

# ---- docker -----------------------------------------------------------------------

# The client that came with Debian's engine. Another version may come first in the PATH, and new clients refuse engines
# older than API 1.44.
docker_path() { if [ -x /usr/bin/docker ]; then echo /usr/bin/docker; else command -v docker; fi; }
docker_cli() { "$(docker_path)" "$@"; }
