#!/usr/bin/env bash
# Makes a state directory in the current one: make.sh PATH/TO/longshore, with DOCKER_HOST set to an Engine of the tests.
# It keeps two runs of a cached step with a service. Here it has format 5, in ../format-4/services that of 0.2.0.
set -euo pipefail
rm -rf state
export LONGSHORE_STATE=$PWD/state
for _ in 1 2; do "$1" run "$(dirname "$0")/pipeline.yaml"; done
find state \( -name '*.db-wal' -o -name '*.db-shm' \) -delete
