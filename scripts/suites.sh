#!/usr/bin/env bash
# Runs the suites of a tier, and prints a table of their results and minutes. One that fails does not stop the others.
#
#   suites.sh short            what CI runs: lint, `make test`, and short forms of the longer suites
#   suites.sh all              every suite in full
#   suites.sh all SUITE,...    only these. The table includes earlier results for the same sources, also from CI
#   suites.sh all rest         those that have not passed with these sources yet
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
cd "$root"

# Each line has a stage, a suite's name, and the suite's arguments for make. The stages `first` and `last` run one suite
# at a time. The suites of `shared` run beside each other, because each leaves a processor idle much of the time. They
# start in this order, the longest first. A suite's name means the same in the `short` and `all` tiers.
short() {
    cat <<'END'
first  lint           lint
first  test           test
shared dashboards     test-dashboards
shared forge-short    test-forge TIER=short
shared fleet-short    test-fleet TIER=short
shared web-short      test-web TIER=short
shared security-short test-security TIER=short
shared runners-short  test-runners TIER=short
shared docker-short   test-docker TIER=short
shared init-short     test-init TIER=short
shared scores-short   test-scores TIER=short
shared hosts-short    test-hosts TIER=short
END
}

all() {
    cat <<'END'
first  lint        lint
first  test        test
shared hosts       test-hosts
shared forge       test-forge
shared chaos       test-chaos
shared init        test-init
shared platforms   test-platforms
shared sim         test-sim
shared docker      test-docker
shared runners     test-runners
shared harnesses   test-harnesses
shared fleet       test-fleet
shared security    test-security
shared sandboxes   test-sandboxes
shared web         test-web
shared scores      test-scores
shared released    test-released
shared compose     test-compose
shared dashboards  test-dashboards
shared charts      test-charts
shared packages    test-packages
shared oldest-sdk  test-oldest-sdk
shared interpreter test-interpreter
shared cluster     test-cluster
shared dockerfiles test-dockerfiles
shared cross       test-cross
shared runner-image test-runner-image
last   kubelets    test-kubelets
last   long        test-long
last   kernel      test-kernel
END
}

# How many suites of `shared` run at a time.
lanes=4

# Prints an id for the current sources: the commit's files plus uncommitted changes. Leaves out the documentation pages
# that test runs write. Outside a Git repository, each call prints a new id.
sources() {
    local files=(-- . ':!docs/'{internals/{chaos,benchmarks},reference/benchmarks}.md)
    if git rev-parse 2>/dev/null; then git ls-files --stage "${files[@]}" && git diff "${files[@]}"; else date +%s%N; fi |
        sha256sum | cut -c1-12
}

# run SUITE ARGUMENTS...: runs a suite, and records its result and duration.
run() {
    local suite=$1 began=$SECONDS result=passed
    shift
    say "make $*"
    # Clear the calling make's flags, or its TIER would apply to every suite.
    env -u MAKEFLAGS -u TIER -u ARGS -u SEED make --no-print-directory "$@" </dev/null 2>&1 | tee "$results/$suite.log" || result=FAILED
    echo "$result $((SECONDS - began))" >"$results/$suite"
}

result_of() { cat "$results/$1" 2>/dev/null || echo 'open 0'; }

is_selected() {
    case $part in
        '') ;;
        rest) [[ $(result_of "$1") != passed* ]] ;;
        *) [[ ,$part, == *,$1,* ]] ;;
    esac
}

# run_stage STAGE: runs those suites of a stage that no other lane has taken, one after the other.
run_stage() {
    local stage suite arguments
    while read -r stage suite arguments; do
        if [ "$stage" != "$1" ] || ! is_selected "$suite" || ! mkdir "$taken/$suite" 2>/dev/null; then continue; fi
        # shellcheck disable=SC2086  # a list of arguments
        run "$suite" $arguments
    done < <("$tier")
}

# beside NAME COMMAND...: starts COMMAND in a process group of its own, which `interrupt` ends. Its output is printed
# when it has ended.
beside() {
    local log=$results/$1.out
    shift
    set -m
    ("$@" >"$log" 2>&1 </dev/null || true; flock "$results" cat "$log") &
    set +m
}

interrupt() {
    local job
    for job in $(jobs -p); do kill -TERM -- "-$job" 2>/dev/null || true; done
    wait
    exit 130
}

# Installs what later suites need, which is mostly downloading. If an installation fails, its suite tries again and
# reports the error.
install_ahead() {
    local profile profiles=(test charts sandboxes web forge fleet scores hosts docker runners dashboards security)
    if [ "$tier" = all ]; then
        profiles+=(init-packages forge-long platforms docker-clients github-runner harnesses human-eval data-libraries tls-clients
            compose packages oldest-sdk interpreter cluster kubelets kernel)
    fi
    for profile in "${profiles[@]}"; do scripts/setup.sh "$profile" || true; done
}

# Compiles what would otherwise take the processors from running suites. If a build fails, its suite tries again and
# reports the error.
compile_ahead() {
    local began=$SECONDS program
    beside releases scripts/build-releases.sh
    beside sim-build scripts/test-sim.sh build
    scripts/install-commit.sh HEAD >/dev/null || true
    wait
    # A copy, because `packages` deletes that build if somebody has made a commit meanwhile.
    if program=$(binary_of dist); then install "$program" "$results/longshore"; fi
    compiled=$((SECONDS - began))
}

# Repeats the failures at the end, because some CI systems keep only the end of a long log.
failures() {
    local suite
    for suite in $suites; do
        [[ $(result_of "$suite") == FAILED* ]] || continue
        say "why $suite failed:"
        grep -E -A 12 'panicked at|^E  |^error' "$results/$suite.log" | cut -c1-300 | tail -n 60 || true
    done
}

table() {
    local suite result seconds
    printf '\n%-16s %-8s %7s\n' suite result minutes
    for suite in $suites; do
        read -r result seconds < <(result_of "$suite")
        if [ "$result" = open ]; then printf '%-16s not run\n' "$suite"
        else printf '%-16s %-8s %5d.%d\n' "$suite" "$result" $((seconds / 60)) $((seconds % 60 / 6))
        fi
    done
    [ -z "$compiled" ] || echo "the builds of earlier releases, of dist and of sim took $(((compiled + 30) / 60)) minutes"
    echo "this call took $(((SECONDS + 30) / 60)) minutes; the logs are in $results"
}

[[ $* =~ ^(short|all( [a-z,-]+)?)$ ]] || usage
tier=$1 part=${2:-} compiled=''
suites=$("$tier" | awk '{ print $2 }' | xargs)
for suite in ${part//,/ }; do
    [[ $part == rest || " $suites " == *" $suite "* ]] || die "there is no suite $suite; there are: $suites"
done
results=$target/suites/$(sources)
mkdir -p "$results"
taken=$(mktemp -d "$results/taken.XXXX")
[ "$part" ] || for suite in $suites; do rm -f "$results/$suite"; done

trap interrupt INT TERM HUP
if [ -z "$part" ]; then
    # Install these first, because the lint suite is waiting for them.
    scripts/setup.sh clippy || true
    # In the background, sudo cannot ask for a password.
    if [ "$(id -u)" = 0 ]; then beside install install_ahead; else install_ahead || true; fi
fi
run_stage first
if [ "$tier" = all ]; then
    if [ "${part:-rest}" = rest ]; then compile_ahead; fi
    # The remaining suites test the program that users get, which is also the faster one.
    if [ -x "$results/longshore" ]; then export LONGSHORE_TEST_BINARY=${LONGSHORE_TEST_BINARY:-$results/longshore}; fi
fi
wait
for lane in $(seq "$lanes"); do beside "lane-$lane" run_stage shared; done
wait
run_stage last
rm -r "$taken"
failures
report=$(table)
echo "$report"
[[ $report != *FAILED* ]] && [[ $part || $report != *'not run'* ]]
