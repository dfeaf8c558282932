#!/usr/bin/env bash
# Stops the services that this checkout's tests or demo left running because their script was killed. Does not touch the
# services of other checkouts.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"

for dir in "$target"/{test,python}-services* "$target"/{demo,fleet}/services; do
    [ -d "$dir" ] || continue
    say "stopping the services in $dir"
    "$root/scripts/services.sh" down "$dir"
    rm -rf "$dir"
done
