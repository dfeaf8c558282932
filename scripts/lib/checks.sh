# shellcheck shell=bash
# For the suites in bash: test-compose.sh and test-packages.sh. Sourced after common.sh. They set `dir`, and the first
# check that fails ends them.

# check WHAT COMMAND...: runs COMMAND, which stops at its first error. Its output is shown only if it fails.
# shellcheck disable=SC2154  # dir is the caller's
check() {
    local what=$1 began=$SECONDS rc
    shift
    # Do not run the command in a condition, because bash would then ignore `set -e` in everything that it calls.
    set +e
    (set -ex && "$@") >"$dir/check.log" 2>&1 </dev/null
    rc=$?
    set -e
    cat "$dir/check.log" >>"$dir/checks.log"
    if [ "$rc" != 0 ]; then
        tail -n 60 "$dir/check.log" >&2
        die "FAILED: $what"
    fi
    echo "ok: $what ($((SECONDS - began)) s)" | tee -a "$dir/passed"
}

summary() { echo "$(wc -l <"$dir/passed") passed, 0 failed"; }

# prints PATTERN COMMAND...: the command succeeds, and a line of its output matches.
prints() {
    local output
    output=$(set +x && "${@:2}" 2>&1) && grep -E -- "$1" <<<"$output"
}

fails() { ! "$@"; }

# run_section PAGE HEADING: runs the commands under that heading of a documentation page, in one shell.
run_section() {
    local commands
    commands=$(awk -v heading="## $2" '/^## / { on = $0 == heading } on && sub(/^\$ /, "")' "$1")
    [ "$commands" ] || die "$1 has no commands under $2"
    bash -exo pipefail -c "$commands"
    echo "$2" >>"$dir/${1##*/}.sections"
}

# all_sections_ran PAGE
all_sections_ran() {
    diff <(awk '/^## / { heading = substr($0, 4) } /^\$ / { print heading }' "$1" | sort -u) \
        <(sort -u "$dir/${1##*/}.sections")
}

# ---- an Engine at Docker's usual paths, inside debian-root.sh ----------------------------

# engine_start STORE: containerd or overlay2. Its files are in `dir`, and it also listens on a socket there.
engine_start() {
    local containerd=false
    [ "$1" != containerd ] || containerd=true
    mkdir -p "$dir/docker" /var/lib/docker
    mount --bind "$dir/docker" /var/lib/docker
    # Make the mounts shared, as systemd does. This affects only our own mount namespace.
    mount --make-rshared /
    echo "{\"features\": {\"containerd-snapshotter\": $containerd}}" >"$dir/daemon.json"
    dockerd --config-file "$dir/daemon.json" --host unix:///var/run/docker.sock --host "unix://$dir/d.sock" \
        --group "$(stat -c %g "$dir")" --cgroup-parent "/${dir##*/}" >"$dir/dockerd.log" 2>&1 &
    await 120 "the Engine" docker version >/dev/null 2>&1 || die "no Engine; see $dir/dockerd.log"
}

# Removes what is left of the Docker Engine from engine_start after debian-root.sh has ended.
engine_remove() {
    as_root find /sys/fs/cgroup -depth -type d -path "*/${dir##*/}*" -delete 2>/dev/null || true
    as_root rm -rf --one-file-system "$dir/docker"
}

# ---- a step that runs until the test lets it end ------------------------------------------

# start_waiting_step: submits a step that waits for the test, and waits until it is running.
start_waiting_step() {
    longshore submit - <<'YAML'
name: waiting
steps:
  - name: wait
    image: busybox:latest
    run: echo waiting; until [ -e /go ]; do sleep 0.1; done
YAML
    await 120 "the step's start" prints ^waiting longshore logs last wait
}

# Lets the waiting step end. Errors are ignored, because the containers that only hold namespaces cannot run commands.
end_waiting_step() {
    local container
    for container in $(docker ps --quiet --filter 'name=^longshore\.'); do docker exec "$container" touch /go || true; done
}

waiting_step_passed_at_once() {
    timeout 120 longshore watch last
    longshore --output json show last >"$dir/run.json"
    [ "$(grep -o '"worker":' "$dir/run.json" | wc -l)" = 1 ]
}
