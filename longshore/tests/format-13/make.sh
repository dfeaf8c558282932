#!/usr/bin/env bash
# Makes a state directory in the current one: make.sh PATH/TO/longshore, with DOCKER_HOST set to an Engine that has the
# busybox of the tests. It keeps a run with exported sources, and with the child of a part without tests. It also keeps
# a retried batch with equal rows, a control and a kept answer. Here it has format 13.
set -euo pipefail
rm -rf state
export LONGSHORE_STATE=$PWD/state
project=$(mktemp -d)
trap 'rm -r "$project"' EXIT
cat >"$project/pipeline.yaml" <<'END'
name: format-13
defaults: {image: "longshore-test/busybox:latest", workdir: /src}
steps:
  - {name: build, sources: [{path: ., target: /src, files: git}], cache: {key: build}, run: cp code built}
  - {name: image, from: build, snapshot: always, run: cat built}
  - {name: test, split: {parts: 2, list: echo only}, run: echo "$@"}
  - {name: report, from: test, run: "true"}
  - {name: deploy, needs: [report], run: echo deployed}
END
cat >"$project/batch.yaml" <<'END'
name: format-13-rows
steps:
  - name: answer
    image: "${{ row.image }}"
    for_each: {file: rows.jsonl, min_passed: 0%}
    cache: true
    env: {DAMAGE: "${{ row.damage }}"}
    run: eval "$DAMAGE"
  - {name: test, from: answer, command: ["${{ row.program }}"]}
END
row() { printf '{"image": "longshore-test/busybox:latest", "damage": "%s", "program": "%s"}\n' "$@"; }
{ row : /bin/true; row : /bin/true; row 'rm /bin/true' /bin/true; row : /bin/mistyped; } >"$project/rows.jsonl"
"$1" run "$project/batch.yaml" || "$1" retry --only infra || "$1" pin last
rm "$project"/{batch.yaml,rows.jsonl}
echo code >"$project/code"
"$1" run "$project/pipeline.yaml"
"$1" pin last
rm -rf state/{locks,workers,engine.json,index.json,source-indexes,blobs/held}
find state \( -name '*.db-wal' -o -name '*.db-shm' \) -delete
