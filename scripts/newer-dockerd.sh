#!/usr/bin/env bash
# Prints a directory with a dockerd of version 23 or newer: this machine's, or that of Debian trixie, downloaded once.
#
# Older Engines ask for every capability for a privileged container, and fail on a machine that lacks one itself.
#
#   newer-dockerd.sh trixie|sid     the dockerd of that Debian, whichever this machine has
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/apt.sh
. "$(dirname "$0")/lib/apt.sh"

if [ "${1:-}" = sid ]; then
    unpack_programs sid "$cache/docker-sid" docker.io docker-cli containerd
    echo "$cache/docker-sid"
    exit
fi

if [ $# = 0 ] && ! dockerd --version | grep -qE 'version (1[0-9]|2[0-2])\.'; then
    dirname "$(command -v dockerd)"
    exit
fi

unpack_programs trixie "$cache/docker-trixie" docker.io
echo "$cache/docker-trixie"
