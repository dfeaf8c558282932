#!/usr/bin/env bash
# Makes a state directory in the current one: make.sh PATH/TO/longshore, with DOCKER_HOST set to an Engine that has the
# image of `make test-sandboxes`. It keeps the run of a sandbox of `up`, and a snapshot of that. Here it has format 9.
set -euo pipefail
rm -rf state
export LONGSHORE_STATE=$PWD/state
coproc exec "$1" up --listen 127.0.0.1:0
read -r -u "${COPROC[0]}"
box=$("$1" sandbox create longshore-test/sandbox:latest)
eval "$("$1" sandbox env)"
curl --silent --fail --header "X-API-Key: $E2B_API_KEY" --json '{"name": "kept"}' "$E2B_API_URL/sandboxes/$box/snapshots"
"$1" sandbox rm "$box"
kill "$COPROC_PID"
wait
rm -r state/up/{address,lock,secrets.key,worker}
find state \( -name '*.db-wal' -o -name '*.db-shm' \) -delete
