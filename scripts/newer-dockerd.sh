#!/usr/bin/env bash
# Prints a directory with a dockerd of version 23 or newer: this machine's, or that of Debian trixie, downloaded once.
#
# Older Engines ask for every capability for a privileged container, and fail on a machine that lacks one itself.
#
#   newer-dockerd.sh trixie|sid     the dockerd of that Debian, whichever this machine has
#   newer-dockerd.sh 29             Docker 29, which Debian lacks. Go builds it once, in about five minutes
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/apt.sh
. "$(dirname "$0")/lib/apt.sh"

# Moby tags each release of Docker twice. These two tags name the same commit.
docker_version=29.8.1 module_version=v2.0.0-beta.24

if [ "${1:-}" = 29 ]; then
    dir=$cache/docker-$docker_version moby=github.com/moby/moby/v2
    take_turn docker-29
    if [ ! -d "$dir" ]; then
        have go || die "building Docker $docker_version needs Go"
        say "building Docker $docker_version into $dir"
        CGO_ENABLED=0 GOBIN=$dir.new go install -ldflags "-s -X $moby/dockerversion.Version=$docker_version" \
            "$moby/cmd/"{dockerd,docker-proxy}"@$module_version" >&2
        mv -T "$dir.new" "$dir"
    fi
    end_turn
    echo "$dir"
    exit
fi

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
