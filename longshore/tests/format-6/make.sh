#!/usr/bin/env bash
# Makes a state directory in the current one: make.sh PATH/TO/longshore, with DOCKER_HOST set to an Engine of the tests.
# It keeps a pinned run of `longshore up` with a cached step, its output and a long log. Here it has format 6, in
# ../format-4/up that of 0.2.0.
set -euo pipefail
rm -rf state
export LONGSHORE_STATE=$PWD/state
coproc exec "$1" up --listen 127.0.0.1:0
read -r -u "${COPROC[0]}"
"$1" submit "$(dirname "$0")/../format-4/up/pipeline.yaml" --watch >/dev/null
"$1" pin last
kill "$COPROC_PID"
wait
rm -r state/up/{address,lock,secrets.key,worker}
find state \( -name '*.db-wal' -o -name '*.db-shm' \) -delete
