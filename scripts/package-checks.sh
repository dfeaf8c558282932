#!/usr/bin/env bash
# The part of test-packages.sh that runs in Debian trixie.
#
#   package-checks.sh DIR
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/checks.sh
. "$(dirname "$0")/lib/checks.sh"

[ $# = 1 ] || usage
# This script installs packages and starts a broker, so it must never run on a real machine.
grep -qa debian-root.sh /proc/1/cmdline || die "only for debian-root.sh"
dir=$1

# Other tests use this Debian too, so all changes go to `dir`.
protect_debian() {
    local top
    for top in usr etc var; do
        mkdir -p "$dir"/{upper,work}/$top
        mount -t overlay -o "lowerdir=/$top,upperdir=$dir/upper/$top,workdir=$dir/work/$top" overlay /$top
    done
}

# We are root, and this Debian has no sudo.
# shellcheck disable=SC2317  # the page's commands call it
sudo() { "$@"; }
export -f sudo

page() { (cd "$dir/dist" && run_section "$root/docs/guides/install.md" "$1"); }

# demo BINARY: runs the demo with the broker and the Docker Engine that are already running here.
demo() { CARGO_TARGET_DIR=$dir LONGSHORE_TEST_BINARY=$1 "$root/scripts/demo.sh"; }

# ---- what systemd would do -------------------------------------------------------------

setting() { sed -n "s/^$2=//p" "/usr/lib/systemd/system/longshore-$1.service"; }

# start_unit NAME: starts the unit's process with its command line, settings, user, capabilities and state directory.
start_unit() {
    local user capabilities=-all capability
    local -a variables command
    user=$(setting "$1" User)
    for capability in $(setting "$1" CapabilityBoundingSet | tr '[:upper:]' '[:lower:]'); do
        capabilities+=,+${capability#cap_}
    done
    mapfile -t variables < <(grep '^[A-Z]' "$(setting "$1" EnvironmentFile)")
    read -ra command < <(setting "$1" ExecStart)
    install -d -o "$user" -g "$user" -m "$(setting "$1" StateDirectoryMode)" "/var/lib/$(setting "$1" StateDirectory)"
    env -i -C / PATH=/usr/bin "${variables[@]}" setpriv --reuid "$user" --regid "$user" --init-groups --no-new-privs \
        --bounding-set "$capabilities" "${command[@]}" >"$dir/$1.log" 2>&1 &
}

# ---- checks ---------------------------------------------------------------------------

installed_but_not_enabled() {
    [ "$(stat -c %U:%a /etc/longshore/*.env | xargs)" = 'root:600 root:600' ]
    [ -z "$(find /etc/systemd -name 'longshore*')" ]
    [ "$(setting worker TimeoutStopSec)" -ge $(($(sed -n 's/^LONGSHORE_DRAIN=//p' /etc/longshore/worker.env) + 25)) ]
}

units_run_a_fan_out() {
    await 120 "the coordinator" longshore health
    await 120 "the worker" longshore health 127.0.0.1:7421
    longshore submit "$root/examples/matrix.yaml" --watch
    fails grep -E ' (WARN|ERROR) ' "$dir/worker.log"
}

worker_drains() {
    start_waiting_step
    kill -TERM "$worker"
    await 60 "the drain" grep 'stopping when the running' "$dir/worker.log"
    end_waiting_step
    waiting_step_passed_at_once
}

upgrade_keeps_settings() {
    echo LONGSHORE_SLOTS=7 >>/etc/longshore/worker.env
    dpkg --install "$dir"/dist/*.deb
    grep -x LONGSHORE_SLOTS=7 /etc/longshore/worker.env
}

purge_keeps_the_state() {
    dpkg --purge longshore
    test ! -e /usr/bin/longshore -a ! -e /etc/longshore -a -s /var/lib/longshore/coordinator/coordinator.db
}

# ---- in order -------------------------------------------------------------------------

protect_debian
# Skip recommended packages, because there is no network to download them from.
echo 'APT::Install-Recommends "false";' >/etc/apt/apt.conf.d/no-recommends
engine_start overlay2
# Run RabbitMQ with Debian's default configuration, with which Longshore's packaged settings must work.
rabbitmq-server >"$dir/rabbitmq.log" 2>&1 &
"$root/scripts/base-image.sh" busybox
await 300 RabbitMQ listening 5672

check "the demo runs with cargo's binary" demo "$dir/cargo/bin/longshore"
check "page: Archive" page Archive
check "the demo runs with the archive's" demo /usr/local/bin/longshore
rm /usr/local/bin/longshore
check "page: Debian package" page 'Debian package'
check "its settings are private, and no unit is enabled" installed_but_not_enabled
check "the demo runs with the package's" demo /usr/bin/longshore

export LONGSHORE_COORDINATOR=http://127.0.0.1:7420
start_unit coordinator
coordinator=$!
start_unit worker
worker=$!
check "the units' commands run a fan-out, with their settings as installed" units_run_a_fan_out
check "a stopped worker finishes its step" worker_drains
wait $worker || die "the worker ended with $?"
kill -TERM $coordinator
wait $coordinator || die "the coordinator ended with $?"
check "an upgrade keeps changed settings" upgrade_keeps_settings
check "a purge keeps only the state" purge_keeps_the_state
