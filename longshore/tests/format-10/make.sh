#!/usr/bin/env bash
# Makes a state directory in the current one: make.sh PATH/TO/longshore, with DOCKER_HOST set to an Engine that has the
# busybox of the tests. It keeps a repository of `up`, the run of a push, and a limited secret. Here it has format 10.
set -euo pipefail
remote=/tmp/format-10
rm -rf state "$remote"
export LONGSHORE_STATE=$PWD/state
git init --quiet --initial-branch main "$remote"
mkdir "$remote/.longshore"
commit() { git -C "$remote" add . && git -C "$remote" -c user.name=author -c user.email=author@example.org commit --quiet -m "$1"; }
echo '{name: ci, on: [push, manual], steps: [{name: a, image: "longshore-test/busybox:latest", run: echo hi}]}' >"$remote/.longshore/ci.yaml"
commit first
coproc exec "$1" up --listen 127.0.0.1:0
read -r -u "${COPROC[0]}"
"$1" repo add "$remote" --poll 1s
echo value | "$1" secret set KEY --branch main
touch "$remote/file"
commit second
until "$1" watch last; do sleep 1; done
kill "$COPROC_PID"
wait
rm -r "$remote" state/up/{address,lock,secrets.key,worker,repositories}
find state \( -name '*.db-wal' -o -name '*.db-shm' \) -delete
