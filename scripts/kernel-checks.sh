#!/usr/bin/env bash
# The part of test-kernel.sh that runs in the guest, as root: it sets up both ways to run Longshore, and watches AppArmor.
#
#   kernel-checks.sh SHARE      the host's directory: it has the program and the checkout, and gets the logs
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/checks.sh
. "$(dirname "$0")/lib/checks.sh"

[ $# = 1 ] || usage
# This script adds users and starts systemd units, so it must never run on a real machine.
[ "$(findmnt --noheadings --output FSTYPE "$1")" = 9p ] || die "only for test-kernel.sh"
# Work on the guest's own disk, because files in the shared directory have the host's owners and modes.
share=$1 dir=/var/log/checks checkout=/opt/checkout
units=(longshore-{coordinator,worker})

keep_logs() {
    journalctl --no-pager >"$share/journal.log"
    cp "$dir"/* "$share"
}

# Installs Longshore in the same way as the Debian package does.
install_longshore() {
    install "$share/longshore" /usr/bin
    install -m 644 "$root"/deploy/systemd/*.service /usr/lib/systemd/system
    install -D -m 600 -t /etc/longshore "$root"/deploy/systemd/*.env
    sh "$root/deploy/debian/postinst" configure
    systemctl daemon-reload
}

# ended_cleanly LOG: checks that LOG has no warning, and that no container is left.
ended_cleanly() {
    local left
    grep . "$1"
    # Under emulation, any statement can take a second.
    fails grep -P '(WARN|ERROR) (?!sqlx::query: slow statement)|warning:' "$1"
    left=$(docker ps --all --quiet)
    [ -z "$left" ]
}

# ---- the machine ----------------------------------------------------------------------

is_stock() {
    [ "$(stat --file-system --format %T /sys/fs/cgroup)" = cgroup2fs ]
    [ "$(docker info --format '{{.CgroupVersion}} {{.CgroupDriver}}')" = '2 systemd' ]
    grep -x 'docker-default (enforce)' /sys/kernel/security/apparmor/profiles
    # Plain Docker containers get a default process limit here. Longshore's containers must not get it.
    prints '^[0-9]{3,5}$' docker run --rm --network none busybox:latest cat /sys/fs/cgroup/pids.max
}

# As a control, this tries a mount, which the AppArmor profile docker-default always denies. The kernel logs in order,
# so once that denial is in the log, all earlier ones are too.
only_the_control_is_denied() {
    fails docker run --rm --network none --cap-add SYS_ADMIN busybox:latest mount -t tmpfs control /home/tester
    await 60 "the control's denial" prints '"DENIED".*profile="docker-default".*srcname="control"' dmesg
    dmesg >"$dir/kernel.log"
    fails grep -P 'apparmor="DENIED"(?!.*srcname="control")' "$dir/kernel.log"
    # Check that the log reaches back to the boot.
    grep 'Linux version' "$dir/kernel.log"
    fails grep -E 'callbacks suppressed|audit_lost=' "$dir/kernel.log"
}

# ---- as root, under the units ---------------------------------------------------------

# Starts the systemd units with their installed settings, after enabling the secrets key that is commented out there.
start_units() {
    head -c 32 /dev/urandom | install -o longshore -m 400 /dev/stdin /etc/longshore/secrets.key
    sed -i 's/^#\(LONGSHORE_SECRETS_KEY=\)/\1/' /etc/longshore/coordinator.env
    printf '%s\n' LONGSHORE_NETWORK_ALLOW=guest:7420 LONGSHORE_ALLOW_PRIVILEGED=true >>/etc/longshore/worker.env
    systemctl enable --now "${units[@]}"
    await 300 "the coordinator" longshore health
    await 300 "the worker" longshore health 127.0.0.1:7421
}

units_log() { journalctl --sync && journalctl --no-pager --output cat "${units[@]/#/--unit=}"; }

worker_drains() {
    local container
    start_waiting_step
    systemctl stop --no-block longshore-worker
    await 120 "the drain" prints 'stopping when the running' units_log
    # Do not use `docker exec`. A supervisor that exits kills every process in its container, and AppArmor would deny
    # that signal to runc.
    container=$(docker ps --format '{{.Names}}' | grep -vF -e .net. -e .route)
    touch "/proc/$(docker inspect --format '{{.State.Pid}}' "$container")/root/go"
    waiting_step_passed_at_once
}

units_stop() {
    local unit
    systemctl stop "${units[@]}"
    for unit in "${units[@]}"; do [ "$(systemctl show --value --property Result "$unit")" = success ]; done
    units_log >"$dir/units.log"
    fails grep 'Scheduled restart' "$dir/units.log"
    ended_cleanly "$dir/units.log"
}

# ---- as a user in the group docker ----------------------------------------------------

as_user=(setpriv --reuid dev --regid dev --init-groups --reset-env)

user_runs_a_file() {
    "${as_user[@]}" timeout 600 longshore run "$checkout/tests/kernel/chain.yaml" 2>&1 | tee "$dir/run.log"
    ended_cleanly "$dir/run.log"
}

# ---- in order -------------------------------------------------------------------------

mkdir -p "$dir"
trap keep_logs EXIT
cp -r "$root" "$checkout"
chmod -R a+rX "$checkout"
cd /
install_longshore
"$root/scripts/base-image.sh" busybox
"$root/scripts/base-image.sh" docker
echo "Linux $(uname -r), $(systemctl --version | sed -n 1p), $(dockerd --version); up for $(cut -d. -f1 /proc/uptime) s"
check "the guest has cgroup v2, systemd's cgroup driver, and AppArmor enforces docker-default" is_stock

export LONGSHORE_COORDINATOR=http://127.0.0.1:7420
check "units: systemd starts them" start_units
"$checkout/scripts/kernel-pipelines.sh" "$dir" units
check "units: a stopped worker finishes its step" worker_drains
check "units: they end without a warning or a restart, and leave no container" units_stop
systemctl stop rabbitmq-server

useradd --create-home --groups docker dev
chown -R dev "$dir"
check "user: longshore run" user_runs_a_file
"${as_user[@]}" longshore up --allow-privileged --network-allow guest:7420 >"$dir/up.log" 2>&1 &
up=$!
check "user: longshore up starts" await 300 "longshore up" longshore health
"${as_user[@]}" "$checkout/scripts/kernel-pipelines.sh" "$dir" user
kill -TERM $up
wait $up || die "longshore up ended with $?"
check "user: it ends without a warning, and leaves no container" ended_cleanly "$dir/up.log"

check "AppArmor has denied nothing but the control" only_the_control_is_denied
touch "$share/complete"
