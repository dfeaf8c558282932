#!/usr/bin/env bash
# Installs Longshore by cargo, from the archive and from the Debian package, and runs the demo with each. Archive and
# package get the binary of `cargo install`, of the profile dist. They are installed into a copy of Debian trixie.
#
#   test-packages.sh [COMMIT]     what cargo installs, 0.3.0 or later; by default HEAD
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
# shellcheck source=scripts/lib/apt.sh
. "$(dirname "$0")/lib/apt.sh"
# shellcheck source=scripts/lib/checks.sh
. "$(dirname "$0")/lib/checks.sh"
cd "$root"

[[ $# -le 1 && ${1:-} != -* ]] || usage
commit=$(git rev-parse --verify "${1:-HEAD}^{commit}")

stop() {
    engine_remove
    if [ "$1" = 0 ]; then as_root rm -rf --one-file-system "$dir"; else say "failed; the logs are in $dir"; fi
}

same_bytes_again() {
    "$root/scripts/package.sh" "$dir/cargo/bin/longshore" "$dir/again"
    cmp "$dir"/{dist,again}/SHA256SUMS
}

# systemd-analyze only warns about an unknown setting, so any output counts as a failure.
units_are_valid() {
    local tree=$dir/tree said
    dpkg-deb --extract "$dir"/dist/*.deb "$tree"
    mkdir -p "$tree/etc/systemd/system"
    cp /lib/systemd/system/sysinit.target "$tree/etc/systemd/system"
    said=$(systemd-analyze verify --root "$tree" longshore-{coordinator,worker}.service 2>&1)
    [ -z "$said" ]
}

"$root/scripts/setup.sh" packages
"$root/scripts/base-image.sh" debian-cc-files
debian_source zlib >/dev/null
mkdir -p "$target"
dir=$(mktemp -d "$target/longshore-packages.XXXX")
at_exit stop

say "cargo install: a build of the profile dist"
# Build in an empty directory. Cargo assumes that its git checkouts never change, and would reuse another commit's
# build.
check "cargo installs from a git URL" \
    cargo install --profile dist --locked --git "file://$root" --rev "$commit" --root "$dir/cargo" \
    --target-dir "$dir/target" longshore
check "its version names that commit" prints "\+${commit:0:7}\$" "$dir/cargo/bin/longshore" --version
check "package.sh makes archive and package" "$root/scripts/package.sh" "$dir/cargo/bin/longshore" "$dir/dist"
check "it makes the same bytes again" same_bytes_again
check "systemd-analyze accepts the units" units_are_valid
in_group "$root/scripts/debian-root.sh" trixie "$root/scripts/package-checks.sh" "$dir"

echo "NOT RUN: the units under systemd itself"
summary
