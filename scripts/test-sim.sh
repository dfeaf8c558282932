#!/usr/bin/env bash
# Runs 5,000 random schedules of faults in the simulator, then breaks each rule on purpose. SCALE multiplies them.
#
#   test-sim.sh SEED      only that schedule, with every event; the variable SEED does the same
#   test-sim.sh histories only the 500 histories of a repository
#   test-sim.sh build     only compiles
#   test-sim.sh short     1,500 schedules, with the unoptimised build of `make test`
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
cd "$root"

[ $# -gt 0 ] || [ -z "${SEED:-}" ] || set -- "$SEED"

if [ "${1:-}" = short ]; then
    # Build the simulator as `make test` does, with the features that its tests enable.
    cargo test --quiet --locked --no-run --package longshore-sim
    # The simulator is CPU-bound, so run it at the lowest priority, on the CPU time that other suites leave.
    exec nice -n 19 "$target/debug/longshore-sim" schedules 1500
fi

# Rules are broken on purpose in a patched copy of the sources. Files that did not change keep their times there, so
# that cargo compiles little the next time.
tree=$target/breakable
have patch || die "needs patch: apt-get install patch"
mkdir -p "$tree"
new=$(mktemp -d "$target/breakable.XXXX")
trap 'rm -rf "$new"' EXIT
tar --create --exclude="./${target#"$root"/}" --exclude=./target --exclude=./.git . | tar --extract --directory "$new"
patch --quiet --directory "$new" --strip 1 <tests/sim/breaches.patch ||
    die "tests/sim/breaches.patch no longer fits the sources; docs/internals/decisions/simulator.md says how to renew it"
(cd "$new" && find . -type f) | while read -r file; do
    cmp --quiet "$new/$file" "$tree/$file" || (cd "$new" && cp --parents "$file" "$tree")
done
(cd "$tree" && find . -type f) | while read -r file; do
    [ -e "$new/$file" ] || rm "$tree/$file"
done

(cd "$tree" && CARGO_TARGET_DIR=$target cargo build --quiet --profile sim --locked -p longshore-sim)
[ "${1:-}" != build ] || exit 0
sim="$target/sim/longshore-sim"
# The simulator is CPU-bound, so it gives way to the suites that run beside it.
renice -n 5 -p $$ >/dev/null

# The first seed must match FIRST_HISTORY in tests/sim/src/plan/history.rs.
histories=(schedules 1000000000 $((500 * ${SCALE:-1})))
if [ "${1:-}" = histories ]; then
    "$sim" "${histories[@]}"
    exit
elif [ $# -gt 0 ]; then
    "$sim" seed "$1"
    exit
fi
"$sim" schedules $((5000 * ${SCALE:-1}))
"$sim" "${histories[@]}"
"$sim" breaches
