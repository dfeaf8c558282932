#!/usr/bin/env bash
# Makes a state directory in the current one: make.sh PATH/TO/longshore, with DOCKER_HOST set to an Engine that has the
# busybox of the tests, and LONGSHORE_AMQP to a broker. It keeps a run whose log is a chunk in the database. The folder
# `fleet` in it is a coordinator's, in which the same run is recorded with its source. Here it has format 14.
set -euo pipefail
rm -rf state
export LONGSHORE_STATE=$PWD/state LONGSHORE_PREFIX=format-14-$$
scratch=$(mktemp -d)
trap 'jobs -p | xargs -r kill; wait; rm -r "$scratch"' EXIT
mkdir "$scratch/project"
cat >"$scratch/project/pipeline.yaml" <<'END'
name: format-14
steps:
  - name: count
    image: longshore-test/busybox:latest
    sources: [{path: ., target: /src}]
    run: for n in 1 2 3 4 5; do echo $n; sleep 0.2; done
END
"$1" run "$scratch/project/pipeline.yaml"
"$1" pin last

"$1" coordinator --state state/fleet --listen 127.0.0.1:0 2>"$scratch/said" &
coordinator=$!
until grep -q ': ready' "$scratch/said"; do sleep 0.2; done
LONGSHORE_COORDINATOR=$(awk '/: ready/ { print $NF }' "$scratch/said")
export LONGSHORE_COORDINATOR
"$1" worker --state "$scratch/worker" &
worker=$!
"$1" submit "$scratch/project/pipeline.yaml"
"$1" watch last
kill "$worker"
wait "$worker"
"$1" gc
kill "$coordinator"
wait "$coordinator"
rm -rf state/{locks,workers,engine.json,index.json,source-indexes,blobs/held}
find state/fleet -mindepth 1 -maxdepth 1 ! -name '*.db' ! -name blobs -exec rm -r {} +
rm -rf state/fleet/blobs/held
find state \( -name '*.db-wal' -o -name '*.db-shm' \) -delete
