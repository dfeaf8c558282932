#!/usr/bin/env bash
# Submits the pipelines of tests/kernel to the fleet that runs in the guest of test-kernel.sh, and checks their results.
#
#   kernel-pipelines.sh DIR WHO     WHO begins the name of each check
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/checks.sh
. "$(dirname "$0")/lib/checks.sh"

[ $# = 2 ] || usage
dir=$1 who=$2
mib=$((1 << 20))

submit() { longshore submit "$root/tests/kernel/$1.yaml"; }

# ends_with CODE [RUN]: waits for a run, by default the last, and checks its exit code. No step may have a second
# attempt, which would hide a fault in the first.
ends_with() {
    local rc=0 run=${2:-last}
    timeout 600 longshore watch "$run" || rc=$?
    longshore --output json show "$run" | tee "$dir/run.json"
    [ $rc = "$1" ]
    jq --exit-status 'all(.steps[]; (.attempts | length) == 1 and (.remakes | length) == 0)' "$dir/run.json"
}

# field STEP PATH: prints the JSON field PATH of STEP in the last run, and fails if it is missing.
field() { jq --exit-status --raw-output --arg step "$1" ".steps[] | select(.step == \$step) | $2" "$dir/run.json"; }
value() { field "$1" ".outputs.values.$2"; }

# containers STEP...: prints how many different containers these steps ran in.
containers() {
    local step all=''
    for step; do all+=$(field "$step" '.attempts[0].container')$'\n' || return; done
    printf %s "$all" | sort -u | wc -l
}

chain() {
    submit chain
    ends_with 0
    [ "$(value first profile)" = 'docker-default (enforce)' ]
    [ "$(containers first reused)" = 1 ]
    [ "$(containers reused new)" = 2 ]
    longshore get last new -o "$HOME/chain"
    [ "$(xargs <"$HOME/chain/steps")" = 'first reused new' ]
}

fan_out() {
    local n used snapshot
    submit fan-out
    ends_with 0
    for n in 1 2 3 4; do [ "$(value "child[n=$n]" files)" = "$n parent" ]; done
    # The worker's systemd unit must let root read a container's layers. An unprivileged worker reads them through a
    # helper container.
    used=$(containers 'child[n='{1,2,3,4}']')
    [ "$used" -lt 4 ]
    # Both workers must also be allowed to exchange layers. Remove the snapshot, so that the next one makes its own.
    snapshot=$(field parent '.attempts[0].snapshot').local
    docker image inspect "$snapshot"
    docker rmi --force "$snapshot"
}

memory_kill() {
    submit memory-kill
    ends_with 1
    [ "$(field killed .outcome.kind)" = oom_killed ]
    [ "$(field survives .outcome.kind) $(value survives status)" = 'passed 137' ]
    [ "$(field fails .outcome.kind)" = failed ]
    [ "$(containers survives fails)" = 1 ]
}

# Each step reports pids.max, memory.max, memory.swap.max and cpu.max.
limits() {
    # The Docker Engine cannot remove a memory limit, so the worker raises it to more than any machine has.
    local exbibyte=$((1 << 60))
    submit limits
    ends_with 0
    [ "$(containers none-new tight-reused more-{pids,memory,cpus} only-memory)" = 1 ]
    [ "$(containers tight-new none-reused)" = 1 ]
    [ "$(value tight-new limits)" = "20 $((64 * mib)) 0 50000 100000" ]
    [ "$(value tight-reused limits)" = "20 $((64 * mib)) 0 50000 100000" ]
    [ "$(value more-pids limits)" = "5000 $((64 * mib)) 0 50000 100000" ]
    [ "$(value more-memory limits)" = "5000 $((128 * mib)) 0 50000 100000" ]
    [ "$(value more-cpus limits)" = "5000 $((128 * mib)) 0 75500 100000" ]
    local share
    share=$(value none-new limits | cut -d' ' -f1)
    ((512 <= share && share < 4194304))
    [ "$(value only-memory limits)" = "$share $((128 * mib)) 0 max 100000" ]
    [ "$(value none-new limits)" = "$share max max max 100000" ]
    [ "$(value none-reused limits)" = "$share $exbibyte $exbibyte max 100000" ]
}

# uses STEP FIELD LEAST MOST: checks that the step's usage FIELD is between LEAST and MOST MiB.
uses() {
    local bytes
    bytes=$(field "$1" ".attempts[0].usage.$2")
    ((bytes >= $3 * mib && bytes <= $4 * mib))
}

peak_memory() {
    submit peak-memory
    ends_with 0
    [ "$(containers processes page-cache shm idle)" = 1 ]
    uses processes max_rss_bytes 40 50
    uses processes peak_memory_bytes 120 135
    [ "$(value page-cache cached)" -ge $((90 * mib)) ]
    uses page-cache peak_memory_bytes 1 10
    uses shm peak_memory_bytes 50 60
    uses idle peak_memory_bytes 0 10
}

service() {
    submit service
    ends_with 0
    [ "$(value none limit) $(value bridge limit)" = "$((48 * mib)) $((48 * mib))" ]
}

network() {
    submit network
    ends_with 0
    [ "$(field allow '.attempts[0].observed | .reached + .refused | join(" ")')" = 'guest:7420 guest:7421' ]
    [ "$(containers allow none)" = 1 ]
}

docker_inside() {
    submit docker
    ends_with 0
    [ "$(value inside limit)" = $((48 * mib)) ]
}

compose() {
    local id
    id=$(longshore sandbox create --compose "$root/tests/kernel/compose.yaml" --memory 64MiB --network guest)
    [ "$(longshore sandbox exec "$id" -- wget -qO- http://web/hostname)" = web ]
    longshore sandbox exec "$id-web" -- wget -qO- http://guest:7420/readyz
    [ "$(longshore sandbox exec "$id-web" -- cat /proc/self/attr/current)" = 'docker-default (enforce)' ]
    longshore sandbox rm "$id"
    ends_with 130 "$(longshore --output json ls --sandboxes --limit 1 | jq --raw-output .run)"
}

secret() {
    echo open-sesame | longshore secret set WORD
    echo skeleton-key | longshore secret set KEY
    submit secret
    ends_with 0
    [ "$(value use hash)" = "$(echo open-sesame skeleton-key | sha256sum)" ]
    [ "$(longshore logs last use)" = 'got *** and ***' ]
}

cancel() {
    submit cancel
    await 300 "the step's start" prints ^waiting longshore logs last wait
    longshore cancel last
    ends_with 130
    [ "$(field wait .outcome.kind)" = cancelled ]
    [ "$(longshore logs last cleanup)" = 'after TERM' ]
}

check "$who: a chain, in one container and through a snapshot" chain
check "$who: a fan-out" fan_out
check "$who: a kill for memory is that step's outcome alone" memory_kill
check "$who: new and reused containers have the same limits" limits
check "$who: peak memory is that of one whole command, without the page cache" peak_memory
check "$who: a service" service
check "$who: an allow list without the proxy" network
check "$who: Docker inside a step, whose container uses the allow list" docker_inside
check "$who: a sandbox's services reach each other and the allow list" compose
check "$who: a secret" secret
check "$who: a cancel" cancel
