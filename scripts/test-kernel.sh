#!/usr/bin/env bash
# Boots Debian trixie under qemu, with cgroup v2, systemd and AppArmor. Runs the pipelines of tests/kernel there: as root
# under the units of deploy/systemd, and as a user in the group docker.
#
#   test-kernel.sh
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
# shellcheck source=scripts/lib/checks.sh
. "$(dirname "$0")/lib/checks.sh"
# shellcheck source=scripts/lib/guest.sh
. "$(dirname "$0")/lib/guest.sh"
cd "$root"

# This limit only catches a guest that hangs. Each check has its own time limit.
limit=90m

stop() {
    rm -f "$dir/longshore"
    if [ "$1" != 0 ]; then say "failed; the logs are in $dir"; fi
}

[ $# = 0 ] || usage
[ "$(uname -m)" = x86_64 ] || die "needs an x86-64 machine"
"$root/scripts/setup.sh" kernel
guest_disk
# Use the optimised build. An unoptimised one is so slow under emulation that it logs warnings about its database and
# its Docker Engine.
binary=$(binary_of dist)

dir=$target/kernel
mkdir -p "$target"
only_one "$dir.lock" "a guest"
rm -rf "$dir"
mkdir -p "$dir/checkout"
at_exit stop
cp "$binary" "$dir/longshore"
cp -r --parents scripts deploy tests/kernel "$dir/checkout"

say "booting the guest with $(guest_accelerator); its console is $dir/console.log"
mapfile -t qemu < <(guest_command "$dir")
in_group timeout --foreground "$limit" "${qemu[@]}" || die "qemu failed, or the guest did not end within $limit"
# qemu succeeds however the guest has ended.
[ -e "$dir/complete" ] || die "the guest did not pass all checks"
summary
