#!/usr/bin/env bash
# Makes a state directory in the current one: make.sh PATH/TO/longshore, with DOCKER_HOST set to an Engine that has the
# busybox of the tests. It keeps what `up` stores in format 12: a repository's numbered runs with a split step and a red
# branch, a webhook for Slack, and an ended sandbox with its command.
set -euo pipefail
remote=/tmp/format-12
rm -rf state "$remote"
export LONGSHORE_STATE=$PWD/state
git init --quiet --initial-branch main "$remote"
mkdir "$remote/.longshore"
commit() { git -C "$remote" add . && git -C "$remote" -c user.name=author -c user.email=author@example.org commit --quiet -m "$1"; }
cat >"$remote/.longshore/ci.yaml" <<'END'
name: ci
on: push
defaults: {image: "longshore-test/busybox:latest", workdir: /src, sources: [{path: ., target: /src}], keep_going: true}
steps:
  - {name: bash, snapshot: always, run: "printf '#!/bin/sh\\nexec /bin/sh \"$@\"' >/bin/bash; chmod +x /bin/bash"}
  - name: test
    split: {parts: 2, list: seq 3}
    run: printf '<testsuite>%s</testsuite>' "$(printf '<testcase name="%s" time="1"/>' "$@")" >junit.xml; test ! -e red
    reports: {junit: junit.xml}
END
commit first
coproc exec "$1" up --listen 127.0.0.1:0
read -r -u "${COPROC[0]}"
"$1" repo add "$remote" --poll 1s
for colour in green red; do
    touch "$remote/$colour"
    commit "$colour"
    id=$(git -C "$remote" rev-parse HEAD)
    until "$1" show "$id" >/dev/null; do sleep 1; done
    "$1" watch "$id" || [ "$colour" = red ]
done
box=$("$1" sandbox create run:"$id"/bash --network none)
"$1" sandbox exec "$box" -- echo recorded
"$1" sandbox rm "$box"
until [ -z "$("$1" ls --sandboxes --state running --output json)" ]; do sleep 1; done
"$1" webhook add http://127.0.0.1:9/hook --slack
kill "$COPROC_PID"
wait
rm -r "$remote" state/up/{address,lock,secrets.key,worker,repositories,reserve}
rm -rf state/{locks,workers,engine.json,index.json,source-indexes,blobs/held}
find state \( -name '*.db-wal' -o -name '*.db-shm' \) -delete
