#!/usr/bin/env bash
# Prints a directory with a dockerd of version 23 or newer: this machine's, or that of Debian trixie, downloaded once.
#
# Older Engines ask for every capability for a privileged container, and fail on a machine that lacks one itself.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/apt.sh
. "$(dirname "$0")/lib/apt.sh"

if ! dockerd --version | grep -qE 'version (1[0-9]|2[0-2])\.'; then
    dirname "$(command -v dockerd)"
    exit
fi

dir=$cache/dockerd-trixie
if [ ! -x "$dir/dockerd" ]; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    mkdir -p "$dir" "$work/state/lists/partial" "$work/cache/archives/partial"
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(debian_mirror) trixie main" >"$work/sources.list"
    say "downloading the Docker Engine of Debian trixie into $dir"
    (cd "$work" && private_apt "$work" update && private_apt "$work" download docker.io/trixie) >"$work/apt.log" 2>&1 ||
        { tail "$work/apt.log" >&2; die "cannot download docker.io"; }
    dpkg-deb --extract "$work"/docker.io_*.deb "$work/files"
    install "$work/files/usr/sbin/dockerd" "$dir/dockerd.new"
    mv "$dir/dockerd.new" "$dir/dockerd"
fi
echo "$dir"
