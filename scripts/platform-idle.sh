#!/usr/bin/env bash
# For measure-platforms.sh, in the newer Debian: how much CPU time an Engine and its worker use while they are idle
# with 90 snapshots. Fails above 1 % of a core.
#
#   platform-idle.sh DIR NAME     with DOCKER_STORE and LONGSHORE_TEST_BINARY
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
# shellcheck source=scripts/lib/fleet.sh
. "$(dirname "$0")/lib/fleet.sh"

snapshots=90 seconds=600
dir=$1/$2-idle name=$2

stop() {
    stop_fleet
    "$root/scripts/services.sh" down "$dir/services"
}

# ticks PID...: prints the CPU time of these processes and their exited children, in clock ticks.
ticks() {
    local pid
    # The command's name may have spaces. Fields 14 to 17 are the 12th to 15th after it.
    for pid; do sed 's/.*) //' "/proc/$pid/stat"; done | awk '{ sum += $12 + $13 + $14 + $15 } END { print sum }'
}

# No other Docker Engine runs in these namespaces.
engine_ticks() {
    # shellcheck disable=SC2046  # a list of numbers
    ticks $(pgrep '^(dockerd|containerd)')
}

mkdir -p "$dir"
at_exit stop
export GOGC=100 # Docker as users have it
"$root/scripts/services.sh" up "$dir/services" --only rabbitmq,docker-1
load_env "$dir/services/env"
export DOCKER_HOST=$LONGSHORE_TEST_DOCKER_1
"$root/scripts/base-image.sh" busybox
start_fleet "$dir" "$LONGSHORE_TEST_BINARY" "$LONGSHORE_TEST_BINARY"
"$LONGSHORE_TEST_BINARY" submit - --watch >"$dir/run.log" <<END
name: idle
steps: [{name: keep, image: busybox, snapshot: always, matrix: {n: [$(seq -s, $snapshots)]}, run: 'echo \${{ matrix.n }} > /n'}]
END
[ "$(docker_cli images --quiet 'longshore/*' | wc -l)" = $snapshots ] || die "the Engine has not $snapshots snapshots"

engine=$(engine_ticks) worker=$(ticks "${fleet[1]}")
sleep $seconds
awk -v engine=$(($(engine_ticks) - engine)) -v worker=$(($(ticks "${fleet[1]}") - worker)) \
    -v whole=$((seconds * $(getconf CLK_TCK))) -v what="$name, $DOCKER_STORE, idle for $seconds s with $snapshots snapshots" '
    BEGIN {
        printf "%s: Engine %.2f %%, worker %.2f %% of a core\n", what, 100 * engine / whole, 100 * worker / whole
        exit (engine + worker) * 100 >= whole
    }'
