#!/usr/bin/env bash
# Makes the state directory here, in format 3: make.sh PATH/TO/longshore, with DOCKER_HOST set to an Engine of the tests.
# It keeps a run with outputs, values, a computed matrix and a false condition.
set -euo pipefail
binary=$(realpath "$1")
cd "$(dirname "$0")"
rm -rf state
export LONGSHORE_STATE=$PWD/state
"$binary" run pipeline.yaml
"$binary" pin last
find state \( -name '*.db-wal' -o -name '*.db-shm' \) -delete
