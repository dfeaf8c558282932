#!/usr/bin/env bash
# Runs the suites of a tier, and prints a table of their results and minutes. One that fails does not stop the others.
#
#   suites.sh short            what CI runs: lint, `make test`, and short forms of the longer suites
#   suites.sh all              every suite in full, one after the other
#   suites.sh all SUITE,...    only these. The table includes earlier results for the same sources, also from CI
#   suites.sh all rest         those that have not passed with these sources yet
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
cd "$root"

# Each line has a lane, a suite's name, and the suite's arguments for make. Lane "-" runs first. The other lanes then
# run concurrently, because their suites mostly wait. A suite's name means the same in the `short` and `all` tiers.
short() {
    cat <<'END'
- lint             lint
- test             test
1 web-short        test-web TIER=short
1 hosts-short      test-hosts TIER=short
1 runners-short    test-runners TIER=short
2 fleet-short      test-fleet TIER=short
2 scores-short     test-scores TIER=short
2 docker-short     test-docker TIER=short
3 forge-short      test-forge TIER=short
3 security-short   test-security TIER=short
3 init-short       test-init TIER=short
4 dashboards       test-dashboards
END
}

all() {
    cat <<'END'
- lint        lint
- test        test
- long        test-long
- charts      test-charts
- web         test-web
- security    test-security
- init        test-init
- forge       test-forge
- runners     test-runners
- scores      test-scores
- hosts       test-hosts
- docker      test-docker
- dockerfiles test-dockerfiles
- sandboxes   test-sandboxes
- oldest-sdk  test-oldest-sdk
- interpreter test-interpreter
- harnesses   test-harnesses
- dashboards  test-dashboards
- released    test-released
- cluster     test-cluster
- chaos       test-chaos
- fleet       test-fleet
- platforms   test-platforms
- kernel      test-kernel
- compose     test-compose
- packages    test-packages
- sim         test-sim
END
}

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

# run_lane LANE: runs the suites of one lane, one after the other.
run_lane() {
    local lane suite arguments
    while read -r lane suite arguments; do
        # shellcheck disable=SC2086  # a list of arguments
        if [ "$lane" = "$1" ] && is_selected "$suite"; then run "$suite" $arguments; fi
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
    local profile
    for profile in test charts sandboxes web forge fleet scores hosts docker runners dashboards; do scripts/setup.sh "$profile"; done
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
    echo "this call took $(((SECONDS + 30) / 60)) minutes; the logs are in $results"
}

[[ $* =~ ^(short|all( [a-z,-]+)?)$ ]] || usage
tier=$1 part=${2:-}
suites=$("$tier" | awk '{ print $2 }' | xargs)
for suite in ${part//,/ }; do
    [[ $part == rest || " $suites " == *" $suite "* ]] || die "there is no suite $suite; there are: $suites"
done
results=$target/suites/$(sources)
mkdir -p "$results"
[ "$part" ] || for suite in $suites; do rm -f "$results/$suite"; done

trap interrupt INT TERM HUP
if [ "$tier" = short ]; then
    # Install the linters first, because the lint suite is waiting for them.
    scripts/setup.sh lint || true
    # In the background, sudo cannot ask for a password.
    if [ "$(id -u)" = 0 ]; then beside install install_ahead; else install_ahead || true; fi
fi
run_lane -
wait
for lane in $("$tier" | awk '$1 != "-" { print $1 }' | sort -u); do beside "lane-$lane" run_lane "$lane"; done
wait
failures
report=$(table)
echo "$report"
[[ $report != *FAILED* ]] && [[ $part || $report != *'not run'* ]]
