#!/usr/bin/env bash
# Runs fmt, clippy, shellcheck, Biome, Ruff, mypy and cargo deny. Advisories need a database from the network. Without it the
# last line says so, and CI_ADVISORIES=required makes this fail.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
cd "$root"

"$root/scripts/setup.sh" clippy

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

# Checks that the binary is built without the simulator's features, also beside the other tests.
no_simulation() {
    local features
    features=$(cargo tree --locked -e features --workspace --exclude longshore-sim)
    if grep 'feature "simulated"' <<<"$features"; then
        echo 'the longshore binary is built with what only the simulator may have'
        return 1
    fi
    echo 'simulation: none in the longshore binary'
}

# Prints the crates that cargo builds for these arguments, with their features.
crates() { cargo tree --locked --prefix none --format '{p} {f}' "$@" | sed 's/ (\*)$//; /^$/d' | sort -u; }

# Checks that `cargo build`, and `cargo test` of any one crate, use only what `make test` has compiled.
one_build() {
    local all package other
    all=$(crates --workspace --exclude longshore-sim)
    for package in '' longshore{,-protocol,-supervisor,-engine,-worker-docker,-worker,-pipeline,-core,-coordinator{,-wire,-service,-sandboxes,-e2b,-ci,-repositories,-runners},-docker-api,-fake-engine,-tests}; do
        if [ "$package" ]; then other=$(crates --package "$package"); else other=$(crates --edges no-dev); fi
        other=$(comm -23 <(echo "$other") <(echo "$all"))
        if [ "$other" ]; then
            echo "${package:-the shipped binary} has other features than in \`make test\` (docs/internals/decisions/build.md):"
            echo "$other"
            return 1
        fi
    done
    echo 'features: the same for the binary and the tests of each crate'
}

# Checks that the coordinator's front ends do not depend on each other, and that HTTP stays out of the layers below
# them.
layers() {
    local crate forbidden below
    while read -r crate forbidden; do
        below=$(crates --edges normal --package "longshore-coordinator-$crate")
        if grep -E "^(longshore-coordinator-)?($forbidden) " <<<"$below"; then
            echo "coordinator/$crate must not depend on that (docs/internals/architecture.md)"
            return 1
        fi
    done <<END
api web|ci|sandboxes
web api|ci|sandboxes
e2b api|web|ci
ci axum|sandboxes
sandboxes axum|ci
runners api|web|e2b|ci
client axum|storage
END
    echo 'layers: no front end imports another'
}

# Checks that the patch with which `make test-sim` breaks rules on purpose still applies. No fuzz is allowed, because a
# hunk whose context has changed may no longer compile.
breaches_apply() {
    patch --dry-run --force --fuzz 0 --quiet --strip 1 <tests/sim/breaches.patch &&
        echo 'tests/sim/breaches.patch: fits'
}

# Checks that tasks, clocks and random ids come from `protocol::process`. Otherwise the simulator could not kill, stop
# or repeat them. The code for a real Engine is not simulated.
simulated_sources() {
    local found
    found=$(find worker/{src,engine/src} coordinator/{,core/,driver/,service/,ci/,sandboxes/,e2b/}src coordinator/storage/src/logs \
        -name '*.rs' ! -name '*tests.rs' ! -path '*/tests/*' -exec awk '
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

mypy() { "$cache/sandboxes-inspect/bin/mypy" --strict --cache-dir "$cache/sandboxes-inspect/mypy-cache" "$@"; }

check_rust() {
    set -x
    cargo fmt --all --check
    cargo clippy --workspace --all-targets --locked -- -D warnings
    # Check this crate again on its own, because it is the only one whose code differs without the simulator's feature.
    cargo clippy --package longshore-protocol --all-targets --locked -- -D warnings
}

check_the_rest() {
    "$root/scripts/setup.sh" lint
    set -x
    shellcheck -x -a scripts/*.sh .ci/run ./*/tests/*/make.sh ./*/tests/*/*/make.sh tests/web/*/record.sh \
        tests/charts/kubelets/boot.sh coordinator/*/src/scripts/*.sh
    biome ci --error-on-warnings
    ruff check --quiet
    ruff format --check --quiet
    # Installing Harbor takes minutes, so mypy only reads its sources.
    MYPYPATH=$cache/sandboxes-harbor-sources mypy --native-parser --follow-imports silent \
        integrations/python/longshore integrations/inspect/longshore_inspect
    mypy --ignore-missing-imports --scripts-are-modules templates/code-interpreter/*.py tests/run tests/mutants
    mypy --ignore-missing-imports --allow-subclassing-any integrations/python/hatch_build.py
    cargo deny --color never check --hide-inclusion-graph bans licenses sources
    { set +x; } 2>/dev/null
    simulated_sources
    no_simulation
    one_build
    layers
    breaches_apply
}

# Clippy runs beside the other checks and their installation, which leave a processor idle. Its output follows theirs.
check_rust 2>&1 | {
    exec 3<&0 </dev/null
    trap 'cat <&3' EXIT
    check_the_rest
}
advisories
