#!/usr/bin/env bash
# Makes the state directory here, in format 4: make.sh PATH/TO/longshore, with DOCKER_HOST set to an Engine of the tests.
# It keeps a run of `longshore up` with a label, and a token.
set -euo pipefail
binary=$(realpath "$1")
cd "$(dirname "$0")"
rm -rf state
export LONGSHORE_STATE=$PWD/state LONGSHORE_TOKEN=fixture
coproc exec "$binary" up --listen 127.0.0.1:0
read -r -u "${COPROC[0]}"
"$binary" submit ../format-2/pipeline.yaml --name format-4 --label branch=main --watch
"$binary" token add reader --scopes read >/dev/null
kill "$COPROC_PID"
wait
rm -r state/up/{address,lock,secrets.key,worker}
find state \( -name '*.db-wal' -o -name '*.db-shm' \) -delete
