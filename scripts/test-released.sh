#!/usr/bin/env bash
# Builds each release from its commit. The release's worker and client must work with the current coordinator, and the
# current program must read everything that the release has stored.
#
#   test-released.sh [RELEASE...]     by default all
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/session.sh
. "$(dirname "$0")/lib/session.sh"
# shellcheck source=scripts/lib/checks.sh
. "$(dirname "$0")/lib/checks.sh"
# shellcheck source=scripts/lib/fleet.sh
. "$(dirname "$0")/lib/fleet.sh"
cd "$root"

# The commit of each release, as listed in CHANGELOG.md.
declare -A commits=([0.1.0]=3bd0ff5 [0.2.0]=def7e99 [0.3.0]=1f7f55ad [0.4.0]=d1057758)
pipeline=$root/longshore/tests/released/pipeline.yaml

# build RELEASE: builds the release, unless it is built already. All releases share a target directory, for the
# dependencies that they have in common.
build() {
    local commit=${commits[$1]} sources=$target/released/source
    [ ! -x "$target/released/$commit" ] || return 0
    git cat-file -e "$commit^{commit}" 2>/dev/null || die "needs commit $commit: fetch the whole history first"
    say "building $1 ($commit)"
    rm -rf "$sources"
    mkdir -p "$sources"
    # Give the files new timestamps, or cargo would reuse the crates that it compiled for another release.
    git archive "$commit" | tar --extract --touch --directory "$sources"
    in_group env -C "$sources" "CARGO_TARGET_DIR=$target/released" CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false \
        cargo build --quiet --locked --package longshore
    cp "$target/released/debug/longshore" "$target/released/$commit"
}

stop() {
    "$root/scripts/services.sh" down "$dir/services" || say "some services did not stop; see $dir/services"
    if [ "$1" = 0 ]; then as_root rm -rf "$dir" "$states"; else say "failed; the logs are in $dir and $states"; fi
}

# ---- what a client must see of the pipeline's run ----------------------------------------

# fails_as_planned CLIENT ARGUMENTS...
fails_as_planned() {
    local rc=0 output
    output=$("$@" 2>&1) || rc=$?
    [ "$rc" = 1 ]
    grep -F -e 'failed{3}' -e 'exit code 3' <<<"$output"
}

# shows_the_run CLIENT
shows_the_run() {
    prints released "$1" ls
    prints 'failed\{3\}|exit code 3' "$1" show last
    prints 'last words' "$1" logs last fails
    prints 'exit status 3' "$1" why last fails
}

# ---- checks: each has the variables old, new and state, and ends what it starts -----------

works_with_todays_coordinator() {
    start_fleet "$state" "$new" "$old"
    fails_as_planned "$old" submit "$pipeline" --watch
    shows_the_run "$old"
    prints alive "$old" workers
    [[ $release == 0.[12].0 ]] || return 0
    # A 0.1.0 or 0.2.0 worker must not get this build, because it would try to pull an image called `tools`.
    mkdir "$state/app"
    echo 'FROM tools' >"$state/app/Dockerfile"
    echo 'FROM scratch' >"$state/app/Tools"
    echo '{name: p, defaults: {image: {build: app}}, steps: [{name: a, run: x},
        {name: b, run: x, image: {build: app, file: Tools, name: tools}}]}' >"$state/p.yaml"
    "$new" submit "$state/p.yaml"
    prints 'an image that begins with another built image, which the workers of pool default do not know' "$new" why last a
}

# fleet_is_upgraded ARGUMENTS...: the arguments go to the coordinator.
fleet_is_upgraded() {
    local logs worker
    start_fleet "$state" "$old" "$old" "$@"
    fails_as_planned "$old" submit "$pipeline" --watch
    logs=$("$old" logs last fails 2>&1)
    worker=$("$old" workers | awk '/alive/ { print $1 }')
    stop_fleet

    start_fleet "$state" "$new" "$new" "$@"
    shows_the_run "$new"
    [ "$("$new" logs last fails 2>&1)" = "$logs" ]
    # The upgraded worker has the same id, which shows that it has read its old state directory.
    await 60 "the worker's new version" prints "^$worker .* alive .* ${version//+/\\+}\$" "$new" workers
    fails_as_planned "$new" retry last --watch
    fails_as_planned "$old" submit "$pipeline" --watch
}

# older_leader_continues ARGUMENTS...: today's standby migrates the tables, in which the leader then stores its runs.
older_leader_continues() {
    local box port listing=(ls --sandboxes)
    # Version 0.3.0 lists sandboxes among the runs, and calls an ended one cancelled.
    [ "$release" != 0.3.0 ] || listing=(ls)
    start_fleet "$state" "$old" "$old" "$@"
    port=$(free_port)
    "$new" coordinator --listen "127.0.0.1:$port" --state "$state/coordinator" "$@" >"$state/standby.log" 2>&1 &
    fleet=($! "${fleet[@]}")
    await 60 "the standby" curl --silent --fail "http://127.0.0.1:$port/healthz"
    fails_as_planned "$old" submit "$pipeline" --watch
    box=$("$old" sandbox create longshore-test/sandbox:latest --network none)
    "$old" sandbox rm "$box"
    await 60 "the sandbox's end" prints 'sandbox .*(cancelled|closed)' "$old" "${listing[@]}"
    stop_fleet

    start_fleet "$state" "$new" "$new" "$@"
    prints '"longshore.sandbox"' "$new" --output json ls --sandboxes
    prints released "$new" ls
    fails prints '"longshore.sandbox"' "$new" --output json ls
}

on_postgres() {
    local database=$1_${release//./_}
    psql --quiet "$LONGSHORE_TEST_POSTGRES" --command "CREATE DATABASE $database"
    "$@" --database "${LONGSHORE_TEST_POSTGRES%/*}/$database"
}

local_runs_open() {
    local logs
    fails_as_planned "$old" run "$pipeline"
    logs=$("$old" logs last 2>&1)
    shows_the_run "$new"
    [ "$("$new" logs last 2>&1)" = "$logs" ]
    prints 'released +same' "$new" replay last
    fails_as_planned "$new" run "$pipeline"
}

# start_up BINARY
start_up() {
    "$1" up --listen 127.0.0.1:0 >"$state/address" 2>>"$state/up.log" &
    fleet+=($!)
    await 60 "longshore up" grep -q ^http "$state/address"
}

up_is_upgraded() {
    local token
    export LONGSHORE_TOKEN=released
    start_up "$old"
    fails_as_planned "$old" submit "$pipeline" --watch
    token=$("$old" token add reader --scopes read)
    stop_fleet
    rm "$state/address"

    start_up "$new"
    LONGSHORE_TOKEN=$token shows_the_run "$new"
    fails_as_planned "$new" retry last --watch
}

# with_new_state COMMAND...: runs COMMAND with a new state directory. Call it within a check.
with_new_state() {
    state=$(mktemp -d "$states/XXXX")
    export LONGSHORE_STATE=$state/local
    trap stop_fleet EXIT
    "$@"
}

# ---- command line -----------------------------------------------------------------------

[ $# -gt 0 ] || mapfile -t every < <(printf '%s\n' "${!commits[@]}" | sort --version-sort)
releases=("$@" "${every[@]}")
for release in "${releases[@]}"; do [ "${commits[$release]:-}" ] || usage; done

"$root/scripts/setup.sh" chaos
mkdir -p "$target/released"
only_one "$target/released/lock" "make test-released"
dir=$(mktemp -d "$target/released/run.XXXX")
# Use a short path, because a Unix socket's path is limited to 108 bytes.
states=$(mktemp -d)
at_exit stop
for release in "${releases[@]}"; do build "$release"; done
new=$(test_binary)
version=$("$new" --version | cut -d' ' -f2)

"$root/scripts/services.sh" up "$dir/services" --only rabbitmq,postgres,docker-1 --while $$ 8>&-
load_env "$dir/services/env"
export DOCKER_HOST=$LONGSHORE_TEST_DOCKER_1
"$root/scripts/base-image.sh" test
"$root/scripts/base-image.sh" sandbox longshore-test/sandbox:latest

for release in "${releases[@]}"; do
    old=$target/released/${commits[$release]}
    check "$release: its worker and client work with today's coordinator" with_new_state works_with_todays_coordinator
    check "$release: today's fleet continues with the state of its own, in SQLite" with_new_state fleet_is_upgraded
    check "$release: the same in Postgres" with_new_state on_postgres fleet_is_upgraded
    [[ $release == 0.[12].0 ]] || check "$release: its leader continues beside today's standby" \
        with_new_state on_postgres older_leader_continues
    check "$release: its local runs open" with_new_state local_runs_open
    [ "$release" = 0.1.0 ] || check "$release: today's \`up\` has its runs and tokens" with_new_state up_is_upgraded
    [ "$release" = 0.1.0 ] || check "$release: snapshots move between its worker and today's" \
        env "RELEASED_BINARY=$old" "$root/tests/run" hosts -m released
    [[ $release == 0.[12].0 ]] || check "$release: today's fleet continues with its repositories" \
        env "RELEASED_BINARY=$old" "$root/tests/run" forge -m released
done
summary
