#!/usr/bin/env bash
# Stops the services of this checkout's tests and demo, if their script was killed and could not. Those of other
# checkouts stay.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"

for dir in "$target"/test-services* "$target"/{demo,fleet}/services; do
    [ -d "$dir" ] || continue
    say "stopping the services in $dir"
    "$root/scripts/services.sh" down "$dir"
    rm -rf "$dir"
done
