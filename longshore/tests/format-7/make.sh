#!/usr/bin/env bash
# Makes a state directory in the current one: make.sh PATH/TO/longshore, with DOCKER_HOST set to an Engine of the tests.
# It keeps a run with three rows, of which one fails its second step. Here it has format 7.
set -euo pipefail
rm -rf state
export LONGSHORE_STATE=$PWD/state
"$1" run "$(dirname "$0")/pipeline.yaml"
rm state/engine.json
find state \( -name '*.db-wal' -o -name '*.db-shm' \) -delete
