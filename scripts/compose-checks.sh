#!/usr/bin/env bash
# The part of test-compose.sh that runs in Debian sid.
#
#   compose-checks.sh DIR binary|source
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/checks.sh
. "$(dirname "$0")/lib/checks.sh"

[ $# = 2 ] || usage
# This script starts a Docker Engine at the default paths, so it must never run on a real machine.
grep -qa debian-root.sh /proc/1/cmdline || die "only for debian-root.sh"
dir=$1 mode=$2
export PATH=$dir/bin:$PATH DOCKER_CONFIG=$dir/docker-config
cd "$dir/checkout"

page() { run_section docs/guides/compose.md "$1"; }
get() { busybox wget -qO- "$1"; }
answers() { prints '"result":\[\{' get "http://127.0.0.1:9090/api/v1/query?query=$1"; }
image() { docker image inspect --format "$1" longshore:local; }
in_grafana() { docker compose exec -T grafana "$@"; }

# ---- checks ---------------------------------------------------------------------------

# The Helm chart sets the image's command, and runs it as user 10001 or as root.
image_fits_the_chart() {
    local user version
    version=$(image '{{index .Config.Labels "org.opencontainers.image.version"}}')
    [ "$(image '{{.Config.User}}')" = 10001:10001 ]
    for user in 10001 0; do
        prints "^longshore $version\+[0-9a-f]{7}\$" \
            docker run --rm --user $user --read-only --cap-drop ALL --entrypoint longshore longshore:local --version
    done
    docker run --rm --read-only --cap-drop ALL --entrypoint sh longshore:local -ec 'git --version; ssh -G localhost'
}

unready_is_unhealthy() {
    docker run --detach --name alone --env LONGSHORE_TOKEN=test --network none \
        --health-interval 1s --health-start-period 1ms longshore:local coordinator
    await 120 "a failed check" prints '^unhealthy.*"broker":false' \
        docker inspect --format '{{.State.Health.Status}}{{range .State.Health.Log}} {{printf "%.200s" .Output}}{{end}}' alone
    docker rm --force alone
}

healthy_and_only_on_loopback() {
    [ "$(docker compose ps --format '{{.Health}}' | grep -cx healthy)" = 8 ]
    [ "$(docker compose ps --format '{{.Ports}}' | grep -oE '[^ ]+:[0-9]+->' | sort | xargs)" = \
        '127.0.0.1:3000-> 127.0.0.1:5000-> 127.0.0.1:7420-> 127.0.0.1:9090->' ]
    fails longshore ls --token longshore
}

fan_out_ran_supervised() {
    longshore --output json show last >"$dir/run.json"
    grep '"steps_settled":8' "$dir/run.json"
    [ "$(longshore --output json workers | wc -l)" = 2 ]
    # A worker that lacks a mount or a capability still runs steps, only more slowly. So check that containers are
    # reused.
    longshore submit examples/hello.yaml --watch
    prints '"parked":true' longshore --output json show last
    docker compose logs worker-1 worker-2 >"$dir/workers.log"
    fails grep -E ' (WARN|ERROR) ' "$dir/workers.log"
}

set_secret() { longshore secret set WORD <<<swordfish; }

secret_and_registry_reach_a_step() {
    longshore submit --watch - <<'YAML'
name: secret
steps:
  - name: read
    image: 127.0.0.1:5000/test/busybox:latest
    secrets: [WORD]
    run: test "$WORD" = swordfish
YAML
}

push_an_image() {
    docker tag busybox:latest 127.0.0.1:5000/test/busybox:latest
    docker push 127.0.0.1:5000/test/busybox:latest
    docker rmi 127.0.0.1:5000/test/busybox:latest
}

prometheus_has_targets_and_rules() {
    await 120 "four targets" answers 'sum(up)==4'
    answers 'count(up)==4'
    await 60 "the workers' metrics" answers 'count(longshore_worker_slots)==2'
    await 60 "the leader's metrics" answers 'longshore_leader==1'
    await 60 "the broker's metrics" answers rabbitmq_identity_info
    await 60 "an evaluation of the rules" rules_are_healthy
    await 60 "the end of the start's alerts" answers 'absent(ALERTS)'
}

rules_are_healthy() {
    [ "$(get http://127.0.0.1:9090/api/v1/rules | grep -o '"health":"ok"' | wc -l)" = \
        "$(grep -c -- '- alert:' charts/longshore/files/alerts.yaml)" ]
}

# Checks that the URL and the path in Grafana's settings work for Grafana's user, inside its container.
grafana_files_lead_somewhere() {
    local url path
    url=$(in_grafana sed -n 's/^ *url: //p' /etc/grafana/provisioning/datasources/longshore.yaml)
    prints '"status":"success"' in_grafana wget -qO- "$url/api/v1/query?query=up"
    path=$(in_grafana sed -n 's/^ *path: //p' /etc/grafana/provisioning/dashboards/longshore.yaml)
    [ "$(in_grafana grep -rho '"uid": "longshore-[a-z]*"' "$path" | sort -u | wc -l)" = 3 ]
    # shellcheck disable=SC2016  # the container's variable
    in_grafana sh -c 'test -r "$GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH"'
}

one_worker_drains() { prints 'stopping when the running' docker compose logs worker-1 worker-2; }

stop_during_a_step() {
    local down
    start_waiting_step
    page Stop &
    down=$!
    await 60 "the drain" one_worker_drains
    end_waiting_step
    wait $down
    [ -z "$(docker ps --all --quiet)" ]
}

data_survived() {
    waiting_step_passed_at_once
    prints matrix longshore ls
    secret_and_registry_reach_a_step
    [ "$(longshore --output json workers | wc -l)" = 2 ]
    answers "up&time=$before_the_stop"
}

nothing_is_left() { [ -z "$(docker ps --all --quiet)$(docker volume ls --quiet)" ]; }

# Workers must not remember the old database's epoch.
fresh_fleet_without_settings() {
    rm .env
    unset LONGSHORE_TOKEN
    docker compose up --detach --wait
    docker compose run --rm cli submit examples/hello.yaml --watch
    docker compose down --volumes
}

prometheus_scrapes_with_tls() {
    await 120 "four targets" answers 'sum(up)==4'
    prints 'https://coordinator:7420/metrics' get http://127.0.0.1:9090/api/v1/targets
    docker compose down --volumes
}

# ---- in order -------------------------------------------------------------------------

mkdir "$DOCKER_CONFIG"
ln -s "$cache/docker-plugins" "$DOCKER_CONFIG/cli-plugins"
engine_start containerd
trap 'docker compose logs --timestamps >"$dir/compose.log" 2>&1' EXIT
touch "$dir/engine-is-up"
"$root/scripts/base-image.sh" rabbitmq "$(sed -n 's/^ *image: \(rabbitmq:.*\)/\1/p' compose.yaml)"
await 1800 "the base images" test -e "$dir/images-are-made"
echo "Engine $(docker version --format '{{.Server.Version}}'), Compose $(docker compose version --short)"

if [ "$mode" = binary ]; then
    check "the image builds from a binary" docker build --tag longshore:local --build-context "binary=$dir/bin" .
fi
check "page: Start" page Start
export LONGSHORE_COORDINATOR=http://127.0.0.1:7420 "$(grep TOKEN .env)"
if [ "$mode" = source ]; then
    check "a plain docker build works too" run_section docs/guides/install.md 'Container image'
fi
check "the image fits the chart, and runs git and ssh" image_fits_the_chart
check "a coordinator without a broker is unhealthy" unready_is_unhealthy
check "eight services are healthy, and ports are on loopback" healthy_and_only_on_loopback
check "page: Run a pipeline" page 'Run a pipeline'
check "the fan-out ran, and no worker warned" fan_out_ran_supervised
check "page: Look at it" page 'Look at it'
check "a secret is stored" set_secret
check "the registry takes an image" push_an_image
check "Prometheus has all targets up and all rules loaded" prometheus_has_targets_and_rules
check "Grafana's files lead to Prometheus and three dashboards" grafana_files_lead_somewhere
before_the_stop=$EPOCHSECONDS
check "page: Stop, while a step runs" stop_during_a_step
check "page: Start again" page 'Start again'
check "that step has passed; runs, workers, secret, image and metrics are still there" data_survived
check "page: Remove" page Remove
check "no container and no volume is left" nothing_is_left
check "a new fleet works there, without .env" fresh_fleet_without_settings
check "page: With TLS" page 'With TLS'
check "Prometheus scrapes the coordinator with TLS" prometheus_scrapes_with_tls
check "all commands of the page have run" all_sections_ran docs/guides/compose.md
