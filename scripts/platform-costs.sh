#!/usr/bin/env bash
# measure-platforms.sh runs this in the newer Debian. It times the image store operations between which a worker chooses
# (docs/internals/decisions/snapshots.md), and prints the median of five runs.
#
#   platform-costs.sh DIR NAME     with DOCKER_STORE
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"

dir=$1/$2-costs name=$2
debian=longshore-demo/debian-cc:bookworm

stop() { "$root/scripts/services.sh" down "$dir/services"; }

# measure WHAT ACTION IMAGE MB: times ACTION on containers that have written MB megabytes. Each run uses a new
# container, because an image store can skip a layer that it already has.
measure() {
    local what=$1 container began
    for _ in 1 2 3 4 5; do
        container=$(written "$3" "$4")
        began=${EPOCHREALTIME/./}
        "$2" "$container" "$3" >/dev/null
        echo $(((${EPOCHREALTIME/./} - began) / 1000))
    done | sort -n | sed -n "3s/.*/$name, $DOCKER_STORE, $what: & ms/p"
}

# written IMAGE MB: creates a container that writes MB megabytes, half of them compressible, and prints its id.
written() {
    local container
    container=$(docker_cli create --network none "$1" \
        sh -c "head -c $(($2 * 500000)) /dev/urandom | tee /random-$RANDOM | tr -c a b >/plain-$RANDOM")
    docker_cli start --attach "$container"
    echo "$container"
}

run() { docker_cli run --network none "$2" true; }
commit() { docker_cli commit "$1"; }
flatten() { docker_cli export "$1" | docker_cli import -; }

mkdir -p "$dir"
at_exit stop
export GOGC=100 # Docker as users have it
"$root/scripts/services.sh" up "$dir/services" --only docker-1
load_env "$dir/services/env"
export DOCKER_HOST=$LONGSHORE_TEST_DOCKER_1
"$root/scripts/base-image.sh" busybox
"$root/scripts/base-image.sh" debian-cc

measure "run on Debian" run $debian 0
measure "commit of 1 MB on BusyBox" commit busybox 1
measure "commit of 100 MB on BusyBox" commit busybox 100
measure "commit of 1 MB on Debian" commit $debian 1
deep=$debian
for _ in $(seq 98); do deep=$(commit "$(written "$deep" 0)"); done
measure "run on Debian with 99 layers" run "$deep" 0
measure "commit of 1 MB on Debian with 99 layers" commit "$deep" 1
measure "flattening that" flatten "$deep" 1
