#!/usr/bin/env bash
# Makes a state directory in the current one: make.sh PATH/TO/longshore, with DOCKER_HOST set to an Engine that has the
# busybox of the tests. It keeps a run whose sources have a delta, in which one cached step was updated and one could not be.
# It also has samples, one of them a cached failure with `NaN`, and a pull policy. Here it has format 12.
set -euo pipefail
rm -rf state
export LONGSHORE_STATE=$PWD/state
project=$(mktemp -d)
trap 'rm -r "$project"' EXIT
cat >"$project/pipeline.yaml" <<'END'
name: format-12
defaults: {image: "longshore-test/busybox:latest", workdir: /src, sources: [{path: ., target: /src}]}
steps:
  - {name: build, cache: {key: build}, run: cp code built}
  - {name: test, from: build, matrix: {n: [1, 2]}, run: cat built code}
  - {name: patch, cache: {key: patch}, run: echo patched >>code}
  - {name: check, from: patch, run: cat code}
  - name: score
    sources: []
    pull: missing
    cache: true
    for_each: {file: samples.jsonl, key: task, samples: true, min_passed: 0%}
    run: grep -v NaN $LONGSHORE_ROW
END
printf '{"task": "a", "answer": %s}\n' 1 NaN >"$project/samples.jsonl"
# A smaller directory gets no deltas.
truncate --size 1M "$project/large"
for text in old new; do
    echo "$text" >"$project/code"
    "$1" run "$project/pipeline.yaml"
done
"$1" pin last
"$1" gc --keep 0s
rm -rf state/{locks,workers,engine.json,index.json,source-indexes,blobs/held}
find state \( -name '*.db-wal' -o -name '*.db-shm' \) -delete
# No test reads the base.
find state/blobs -size +1000k -delete
