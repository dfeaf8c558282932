#!/usr/bin/env bash
# Makes the state directory here, in format 2: make.sh PATH/TO/longshore, with DOCKER_HOST set to an Engine of the tests.
# It keeps a pinned run whose steps hit the cache; the run that filled the cache is deleted.
set -euo pipefail
binary=$(realpath "$1")
cd "$(dirname "$0")"
rm -rf state
export LONGSHORE_STATE=$PWD/state
"$binary" run pipeline.yaml
"$binary" run pipeline.yaml
"$binary" pin last
"$binary" gc --keep 0s
find state \( -name '*.db-wal' -o -name '*.db-shm' \) -delete
