#!/usr/bin/env bash
# Runs the commands of docs/guides/compose.md with compose.yaml and the Dockerfile, on the Engine of Debian sid. It pulls
# nothing: the images are made of local programs, under the names that those files use.
#
#   test-compose.sh            the image gets LONGSHORE_TEST_BINARY, or else the binary of `make test`
#   test-compose.sh source     Compose builds the image from source: a build of the profile dist
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
# shellcheck source=scripts/lib/checks.sh
. "$(dirname "$0")/lib/checks.sh"
cd "$root"

mode=${1:-binary}
[[ $# -le 1 && $mode =~ ^(binary|source)$ ]] || usage

stop() {
    engine_remove
    if [ "$1" = 0 ]; then as_root rm -rf "$dir"; else say "failed; the logs are in $dir"; fi
}

# base_image KIND NAME: builds the image KIND, under the tag that the Dockerfile or compose.yaml uses for NAME.
base_image() {
    local tag
    tag=$(sed -nE "s,^(FROM |ARG BASE=| +image: )($2[^ ]*).*,\2,p" Dockerfile compose.yaml)
    DOCKER_HOST=unix://$dir/d.sock "$root/scripts/base-image.sh" "$1" "$tag"
}

engine_is_up() {
    kill -0 "$group" 2>/dev/null || die "the test in Debian sid has ended"
    [ -e "$dir/engine-is-up" ]
}

"$root/scripts/setup.sh" compose
"$root/scripts/debian-root.sh" sid true
binary=$(test_binary)
dir=$(mktemp -d "$target/longshore-compose.XXXX")
at_exit stop

# Work in a copy of the checkout, because the guide's commands write .env.
mkdir "$dir"/{checkout,bin}
git ls-files -z --cached --others --exclude-standard | tar --null --ignore-failed-read -T - -cf - | tar -C "$dir/checkout" -xf -
install -s "$binary" "$dir/bin/longshore"

# The checks run inside Debian sid, where the ports and paths of compose.yaml are free. The images are built outside it,
# from this machine's programs.
set -m
"$root/scripts/debian-root.sh" sid "$root/scripts/compose-checks.sh" "$dir" "$mode" </dev/null &
group=$!
set +m
await 180 "the Engine" engine_is_up
say "making the base images"
base_image git debian:
base_image busybox busybox:
base_image postgres postgres:
base_image registry registry:
base_image prometheus prom/prometheus:
base_image no-grafana grafana/grafana:
[ "$mode" = binary ] || base_image rust rust:
touch "$dir/images-are-made"
wait "$group"

[ "$mode" = source ] || echo "NOT RUN: the Dockerfile's build from source (test-compose.sh source)"
echo "NOT RUN: the Dockerfile's apt-get, since the stand-in for its base has git and ssh"
echo "NOT RUN: Grafana itself, and the public images"
summary
