#!/usr/bin/env bash
# Makes a state directory in the current one: make.sh PATH/TO/longshore, with DOCKER_HOST set to an Engine that has the
# busybox and the sandbox image of the tests. Here the program is the release 0.4.0. Its `up` stores what was added to format
# 12 after the other two fixtures: rows without an input or a value, a restarted row, a large row, a result with
# exchanged layers, steps with `docker` and `push`, and a sandbox's request id. The sandbox's record would expire,
# so it goes into a fixture of the crate that defines it.
set -euo pipefail
remote=/tmp/format-12
rm -rf state "$remote"
export LONGSHORE_STATE=$PWD/state LONGSHORE_TOKEN=fixture
git init --quiet --initial-branch main "$remote"
mkdir "$remote"/{.longshore,image}
printf 'ARG TAG=latest\nFROM longshore-test/busybox:$%s\n' TAG >"$remote/image/Dockerfile"
cat >"$remote/.longshore/ci.yaml" <<'END'
name: ci
on: push
defaults: {keep_going: true}
steps:
  - {name: build, image: "longshore-test/busybox:latest", pull: missing, cache: true, run: echo built >/built}
  - {name: test, from: build, run: cat /built}
END
cat >"$remote/rows.yaml" <<'END'
name: rows
defaults: {image: "longshore-test/busybox:latest", keep_going: true}
steps:
  - {name: answer, for_each: {range: 1, min_passed: 0%}, outputs: [/out], run: mkdir /out; touch /out/other}
  - {name: input, from: answer, inputs: [{from: answer, path: out/answer, target: /copy}], run: "true"}
  - {name: value, from: answer, env: {SCORE: "${{ steps.answer.score }}"}, run: "true"}
  - {name: large, for_each: large.jsonl, run: wc -c <$LONGSHORE_ROW}
  - {name: image, image: {build: image}, run: "true"}
  - {name: docker, when: "false", docker: true, run: "true"}
  - {name: push, when: "false", from: image, push: {to: "registry.test/app:1"}}
END
cat >"$remote/restart.yaml" <<'END'
name: restart
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - {name: answer, for_each: {range: 1}, run: echo answered >/answer}
  - {name: test, from: answer, run: "echo waiting; until [ -e /go ]; do sleep 0.1; done; cat /answer"}
END
git -C "$remote" add .
git -C "$remote" -c user.name=author -c user.email=author@example.org commit --quiet -m first
printf '{"text": "%01100000d"}\n' 0 >"$remote/large.jsonl"

coproc exec "$1" up --listen 127.0.0.1:0 --allow-privileged
read -r -u "${COPROC[0]}"
"$1" repo add "$remote" --poll 1s
git -C "$remote" -c user.name=author -c user.email=author@example.org commit --quiet --allow-empty -m second
id=$(git -C "$remote" rev-parse HEAD)
until "$1" show "$id" >/dev/null; do sleep 1; done
"$1" watch "$id"
"$1" submit "$remote/rows.yaml" --watch

# Prints the container in which the step `test` waits.
waiting() {
    local container
    while sleep 0.2; do
        for container in $(docker ps --quiet); do
            if docker top "$container" | grep -q 'sleep 0.1'; then echo "$container" && return; fi
        done
    done
}
"$1" submit "$remote/restart.yaml"
container=$(waiting)
snapshot=$(docker inspect --format '{{.Image}}' "$container")
docker rm --force "$container"
docker rmi --force "$snapshot"
docker exec "$(waiting)" touch /go
"$1" watch last

eval "$("$1" sandbox env)"
curl --silent --fail --header "X-API-Key: $E2B_API_KEY" --header 'Idempotency-Key: once' \
    --json '{"templateID": "longshore-test/sandbox:latest", "allow_internet_access": false}' "$E2B_API_URL/sandboxes"
python3 - >../../../../coordinator/documents/fixtures/format-12-sandbox.json <<'END'
import sqlite3
[(record,)] = sqlite3.connect("state/up/coordinator.db").execute("SELECT json FROM documents WHERE kind = 'sandbox'")
print(record)
END
"$1" sandbox rm "$(sed 's/^{"id":"\([^"]*\)".*/\1/' ../../../../coordinator/documents/fixtures/format-12-sandbox.json)"
until [ -z "$("$1" ls --sandboxes --state running --output json)" ]; do sleep 1; done
kill "$COPROC_PID"
wait
rm -r "$remote" state/up/{address,lock,secrets.key,worker,repositories,reserve}
rm -rf state/{locks,workers,engine.json,index.json,source-indexes,blobs/held}
find state \( -name '*.db-wal' -o -name '*.db-shm' \) -delete
