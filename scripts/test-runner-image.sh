#!/usr/bin/env bash
# Builds templates/runner/Dockerfile, and starts each tool that workflows expect. The build installs from Debian's
# archive. Its two base images are made here: Debian trixie, and an image with the buildx of Debian sid.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
# shellcheck source=scripts/lib/apt.sh
. "$(dirname "$0")/lib/apt.sh"
[ $# = 0 ] || usage
cd "$root"
scripts/setup.sh runner-image

work=$target/runner-image.$$
stop() {
    scripts/services.sh down "$work/services"
    as_root rm -rf --one-file-system "$work"
}
at_exit stop
scripts/services.sh up "$work/services" --only docker-1 --host-network --while $$
eval "$(scripts/services.sh env "$work/services")"
export DOCKER_HOST=$LONGSHORE_TEST_DOCKER_1

as_root debootstrap --variant=minbase trixie "$work/debian" "$(debian_mirror)" >"$work/log" 2>&1 || die "$(tail "$work/log")"
as_root tar -C "$work/debian" --numeric-owner -cf - . | docker_cli import --change 'ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin' - trixie
tar -C "$cache/docker-plugins" --transform s/docker-// -cf - docker-buildx | docker_cli import - buildx
docker_cli build --quiet --network host --build-arg BASE=trixie --build-arg BUILDX=buildx --tag runner templates/runner

# shellcheck disable=SC2016  # the container's shell expands it
docker_cli run --rm --network none runner bash -eo pipefail -c '
    for tool in gpg gh rsync cmake ps git gcc node npm python docker; do "$tool" --version | sed -n 1p; done
    docker buildx version
    docker compose version
    dpkg --compare-versions "$(docker buildx version | grep -oE "[0-9]+\.[0-9]+" | sed -n 1p)" ge 0.21
    [ "$(id -un) $(sudo id -un)" = "runner root" ]'
