#!/usr/bin/env bash
# Makes a state directory in the current one: make.sh PATH/TO/longshore, with DOCKER_HOST set to an Engine of the tests.
# It keeps a run of `up` with a token: a policy, an audit log, a tenant's blob, a limit that was hit, a host that
# was refused, and a row that has resolved its image. Here it has format 8.
set -euo pipefail
rm -rf state
export LONGSHORE_STATE=$PWD/state LONGSHORE_TOKEN=token
coproc exec "$1" up --listen 127.0.0.1:0
read -r -u "${COPROC[0]}"
echo 'pools: {default: {networks: [allow]}}' | "$1" policy set -
"$1" submit --watch "$(dirname "$0")/pipeline.yaml"
kill "$COPROC_PID"
wait
rm -r state/up/{address,lock,secrets.key,worker}
# Or the entries would expire.
python3 -c 'import sqlite3; sqlite3.connect("state/up/coordinator.db", isolation_level=None).execute("UPDATE documents SET expires_at_ms = NULL")'
find state \( -name '*.db-wal' -o -name '*.db-shm' \) -delete
