#!/usr/bin/env bash
# Runs fmt, clippy, shellcheck, Biome, Ruff and cargo deny. Advisories need a database from the network. Without it the
# last line says so, and CI_ADVISORIES=required makes this fail.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
cd "$root"

"$root/scripts/setup.sh" lint

advisories() {
    local out rc=0
    out=$(timeout 300 cargo deny --color never check advisories 2>&1 </dev/null) || rc=$?
    # 124 is the exit code of timeout.
    if [ "$rc" = 0 ]; then
        echo 'advisories: ok'
    elif [ "$rc" = 124 ] || grep -q 'failed to .* advisory database' <<<"$out"; then
        echo 'advisories: NOT CHECKED (their database could not be fetched)'
        [ "${CI_ADVISORIES:-}" != required ]
    else
        echo "$out"
        return 1
    fi
}

# Checks that the shipped binary is built without the simulator's features.
no_simulation() {
    local features
    features=$(cargo tree --locked -e features,no-dev -p longshore)
    if grep -E 'longshore-(protocol|worker|coordinator) feature "simulated"' <<<"$features"; then
        echo 'the longshore binary is built with what only the simulator may have'
        return 1
    fi
    echo 'simulation: none in the longshore binary'
}

# Checks that `make test-sim` can still break the rules on purpose.
breaches_apply() {
    patch --dry-run --force --quiet --strip 1 <tests/sim/breaches.patch && echo 'tests/sim/breaches.patch: fits'
}

# Checks that tasks, clocks and random ids come from `protocol::process`. Otherwise the simulator could not kill, stop
# or repeat them. The code for a real Engine is not simulated.
simulated_sources() {
    local found
    found=$(find worker/src coordinator/src/{core,driver,logs,coordinator.rs,shared_dir.rs} -name '*.rs' \
        ! -path '*/engine/docker/*' ! -name '*tests.rs' -exec awk '
            FNR == 1 { live = 1 }
            /#\[cfg\(test\)\]/ { live = 0 }
            live && /tokio::spawn|task::spawn|SystemTime::now|Uuid::new_v4/ { print FILENAME ":" FNR ": " $0 }' {} +)
    if [ -n "$found" ]; then
        echo "not from protocol::process, so the simulator cannot control it:"
        echo "$found"
        return 1
    fi
    echo 'protocol::process: no other tasks, clocks or ids'
}

set -x
cargo fmt --all --check
cargo clippy --workspace --all-targets --locked -- -D warnings
# The binary as it is shipped: without the features that tests enable.
cargo clippy --package longshore --locked -- -D warnings
shellcheck -x -a scripts/*.sh .ci/run ./*/tests/*/make.sh
biome ci --error-on-warnings
ruff check --quiet
ruff format --check --quiet
cargo deny --color never check bans licenses sources
{ set +x; } 2>/dev/null
simulated_sources
no_simulation
breaches_apply
advisories
