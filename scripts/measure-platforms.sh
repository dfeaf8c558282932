#!/usr/bin/env bash
# Measures today's Docker: that of Debian trixie with overlay2, and that of sid with the containerd image store.
#
#   measure-platforms.sh idle      the CPU time of ten idle minutes, on both at once
#   measure-platforms.sh costs     what commits, new containers and flattening take in each store
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
cd "$root"

declare -A stores=([trixie]=overlay2 [sid]=containerd)

# run_on SUITE SCRIPT BINARY
run_on() {
    "$root/scripts/debian-root.sh" "$1" env "DOCKER_STORE=${stores[$1]}" "LONGSHORE_TEST_BINARY=$3" \
        "$root/scripts/$2" "$dir" "$1"
}

idle() {
    local binary suite job jobs=() rc=0
    binary=$(binary_of dist)
    cp "$binary" "$dir/longshore"
    for suite in trixie sid; do
        run_on "$suite" platform-idle.sh "$dir/longshore" &
        jobs+=($!)
    done
    for job in "${jobs[@]}"; do wait "$job" || rc=1; done
    return $rc
}

costs() {
    local suite
    "$root/scripts/base-image.sh" debian-cc-files
    for suite in trixie sid; do run_on "$suite" platform-costs.sh ''; done
}

[[ $* =~ ^(idle|costs)$ ]] || usage
"$root/scripts/setup.sh" demo
dir=$target/platforms/$1
as_root rm -rf --one-file-system "$dir"
mkdir -p "$dir"
"$1"
