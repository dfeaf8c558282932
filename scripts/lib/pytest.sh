# shellcheck shell=bash
# For the suites in Python: tests/web, tests/security, tests/charts, tests/dashboards. Sourced after common.sh and session.sh.

services=''

stop_services() {
    "$root/scripts/services.sh" down "$services" || say "some services did not stop; see $services"
    if [ "$1" = 0 ]; then rm -rf "$services"; else say "failed; the services' logs are in $services/log"; fi
}

# run_pytest SUITE SERVICES ARGUMENTS...: installs what tests/SUITE needs, starts the services (names with commas), and
# runs its tests. They get the variables of the services, and LONGSHORE_BINARY.
run_pytest() {
    local suite=$1 names=$2 engine
    shift 2
    cd "$root" || return
    "$root/scripts/setup.sh" "$suite"
    mkdir -p "$target"
    services=$(mktemp -d "$target/$suite-services.XXXX")
    at_exit stop_services

    LONGSHORE_BINARY=$(test_binary)
    export LONGSHORE_BINARY PYTHONDONTWRITEBYTECODE=1
    "$root/scripts/services.sh" up "$services" --only "$names" --while $$
    load_env "$services/env"
    for engine in ${LONGSHORE_TEST_DOCKER_1:-} ${LONGSHORE_TEST_DOCKER_2:-}; do
        DOCKER_HOST=$engine "$root/scripts/base-image.sh" test
    done
    in_group "$cache/$suite/bin/pytest" -p no:cacheprovider -p no:schemathesis -p no:hypothesispytest "tests/$suite" "$@"
}
