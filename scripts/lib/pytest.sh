# shellcheck shell=bash
# For the suites in Python: tests/web, tests/security, tests/sandboxes, tests/forge, tests/scores, tests/hosts, tests/docker, tests/charts, tests/dashboards. Sourced after common.sh and session.sh.

services=''

stop_services() {
    "$root/scripts/services.sh" down "$services" || say "some services did not stop; see $services"
    if [ "$1" = 0 ]; then rm -rf "$services"; else say "failed; the services' logs are in $services/log"; fi
}

# run_pytest SUITE SERVICES ARGUMENTS...: installs what tests/SUITE needs, starts the services (names with commas), and
# runs its tests.
run_pytest() {
    local suite=$1 names=$2
    shift 2
    "$root/scripts/setup.sh" "$suite"
    start_services "$suite" "$names"
    pytest_of "$suite" "tests/$suite" "$@"
}

# start_services SUITE SERVICES [FLAG...]: runs the services until the script ends. Exports their variables, and
# LONGSHORE_BINARY.
start_services() {
    local suite=$1 names=$2 engine
    cd "$root" || return
    mkdir -p "$target"
    services=$(mktemp -d "$target/$suite-services.XXXX")
    at_exit stop_services

    LONGSHORE_BINARY=$(test_binary)
    export LONGSHORE_BINARY LONGSHORE_TEST_CACHE=$cache PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=$root/tests/python
    "$root/scripts/services.sh" up "$services" --only "$names" --while $$ "${@:3}"
    load_env "$services/env"
    for engine in ${LONGSHORE_TEST_DOCKER_1:-} ${LONGSHORE_TEST_DOCKER_2:-}; do
        DOCKER_HOST=$engine "$root/scripts/base-image.sh" test
    done
}

# again_without_network SCRIPT ARGUMENTS...: runs SCRIPT with --inside, as root, in a namespace that has only a
# loopback.
again_without_network() {
    local binary
    binary=$(test_binary)
    as_root env "PATH=$PATH" "CARGO_TARGET_DIR=$target" "XDG_CACHE_HOME=${cache%/*}" "LONGSHORE_TEST_BINARY=$binary" \
        "SCREENSHOTS=${SCREENSHOTS:-}" "SEED=${SEED:-}" "HISTORIES=${HISTORIES:-}" "RELEASED_BINARY=${RELEASED_BINARY:-}" \
        "DOCKER_STORE=${DOCKER_STORE:-}" unshare --net "$1" --inside "${@:2}"
}

# pytest_of ENVIRONMENT TESTS [short] ARGUMENTS...: `short` selects the tests with that mark, which CI runs.
pytest_of() {
    local options=(-p no:cacheprovider -p no:schemathesis -p no:hypothesispytest -o markers=short)
    local environment=$1 tests=$2
    shift 2
    if [ "${1:-}" = short ]; then options+=(-m short); shift; fi
    in_group "$cache/$environment/bin/pytest" "${options[@]}" "$tests" "$@"
}
