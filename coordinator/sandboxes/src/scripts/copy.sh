# shellcheck shell=bash
# A Dockerfile's COPY: the contents of a directory, a file into a directory, or a file under a new name.
set -e
shopt -s dotglob nullglob
from=$LONGSHORE_FROM
to=$LONGSHORE_TO
owner=$LONGSHORE_OWNER

is_real_directory() { [ -d "$1" ] && [ ! -L "$1" ]; }

# Sets `resolved` to the path at the end of a chain of links. That path need not exist.
resolve() {
    local hops=0 target
    resolved=$1
    while [ -L "$resolved" ]; do
        ((++hops <= 40)) || { echo "$1: too many levels of symbolic links" >&2; exit 1; }
        target=$(readlink "$resolved")
        case $target in /*) resolved=${target%/} ;; *) resolved=${resolved%/*}/${target%/} ;; esac
    done
}

# Creates a directory and its missing parents, all for the owner.
make_directory() {
    local resolved
    resolve "${1%/}"
    [ -d "$resolved/" ] || make_directory "${resolved%/*}"
    [ -d "$resolved/" ] || { mkdir "$resolved" && chown "$owner" "$resolved"; }
}

# merge DIRECTORY ENTRY...: a file replaces a link of its name. A directory follows one, as /lib leads to /usr/lib.
merge() {
    local directory=$1 entry target moved=()
    shift
    for entry; do
        target=$directory/${entry##*/}
        if is_real_directory "$entry" && [ -d "$target" ]; then
            merge "$target" "$entry"/*
            if [ ! -L "$target" ]; then
                chown "$owner" "$target"
                chmod "$(stat -c %a "$entry")" "$target"
            fi
        else
            [ ! -L "$target" ] || rm "$target"
            moved+=("$entry")
        fi
        # A command line has a limited length.
        if [ ${#moved[@]} = 500 ]; then
            mv -f "${moved[@]}" "$directory/"
            moved=()
        fi
    done
    [ ${#moved[@]} = 0 ] || mv -f "${moved[@]}" "$directory/"
}

case $to in /*) ;; *) to=${PWD%/}/$to ;; esac
case $to in */.) to=${to%.} ;; esac
case $owner in *:*) ;; *[!0-9]*) owner=$owner:$(id -g "$owner") ;; *) owner=$owner:$owner ;; esac
chown -R -h "$owner" "$from"
[ -z "$LONGSHORE_MODE" ] || [ -L "$from" ] || chmod -R "$LONGSHORE_MODE" "$from"

if is_real_directory "$from"; then
    make_directory "$to"
    merge "$to" "$from"/*
elif [ -d "$to" ] || [[ $to = */ ]]; then
    make_directory "$to"
    merge "$to" "$from"
else
    # Docker follows a link that the instruction itself names.
    resolve "$to"
    make_directory "${resolved%/*}"
    mv -f "$from" "$resolved"
fi
rm -rf "$LONGSHORE_STAGE"
