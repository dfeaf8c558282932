#!/usr/bin/env bash
# Makes the database dump and the state directory here with the binary of a release: make.sh PATH/TO/longshore, with the
# variables of the tests' services (scripts/services.sh env DIR). For a new format: keep the old files, and make others.
set -euo pipefail
binary=$(realpath "$1")
cd "$(dirname "$0")"
# shellcheck source=scripts/lib/common.sh
. ../../../scripts/lib/common.sh
# shellcheck source=scripts/lib/session.sh
. ../../../scripts/lib/session.sh
# shellcheck source=scripts/lib/fleet.sh
. ../../../scripts/lib/fleet.sh

work=$(mktemp -d)
clean_up() { stop_fleet; rm -rf "$work"; }
at_exit clean_up

database=${LONGSHORE_TEST_POSTGRES%/*}/released
psql --quiet "$LONGSHORE_TEST_POSTGRES" --command 'CREATE DATABASE released'

start_fleet "$work" "$binary" "$binary" --database "$database"

run=01a34d00-0000-7000-8000-000000000001 # end_to_end/released.rs has it too
"$binary" submit ../../../longshore/tests/released/pipeline.yaml --run-id "$run" --watch || [ $? = 1 ]
stop_fleet

# As INSERTs, and without psql's own commands: a test loads it by itself.
pg_dump --inserts --no-owner --no-privileges "$database" | grep -v '^[\]' >database.sql
rm -rf state
cp -r "$work/coordinator" state
find state \( -type s -o -name '*.lock' \) -delete
