#!/usr/bin/env bash
# Runs a command as root in a newer Debian, with its Docker Engine and RabbitMQ. That Debian is installed once, into the
# cache directory. The command sees the checkout, cargo's target directory and the cache at their own paths. It has no
# network, and all that it starts ends with it.
#
#   debian-root.sh SUITE COMMAND...
#
# SUITE is trixie or sid, or one of two kinds of trixie: `bootable` has a kernel, systemd and AppArmor, and `node` has
# what a kubelet needs.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/apt.sh
. "$(dirname "$0")/lib/apt.sh"

packages=(docker.io docker-cli docker-registry rabbitmq-server iptables iproute2 procps busybox-static xz-utils bzip2
    sqlite3 uidmap rootlesskit slirp4netns)
podman_packages=(podman crun netavark aardvark-dns passt catatonit nftables)
# The registry package is left out, because systemd would start it.
bootable_packages=(linux-image-amd64 initramfs-tools systemd-sysv udev dbus kmod apparmor xfsprogs
    docker.io docker-cli rabbitmq-server iptables iproute2 procps busybox-static sqlite3)
node_packages=(docker.io docker-cli docker-buildx containerd containernetworking-plugins conntrack iptables iproute2 procps
    busybox-static openssl sqlite3)

# Packages are not installed with debootstrap's --include, because it does not resolve alternative dependencies.
install_debian() {
    local log=$debian.log
    say "installing Debian $suite into $debian (once; some minutes)"
    as_root rm -rf --one-file-system "$debian"
    mkdir -p "$debian"
    {
        as_root debootstrap --variant=minbase "$release" "$debian" "$(debian_mirror)" &&
            printf '#!/bin/sh\nexit 101\n' | as_root install /dev/stdin "$debian/usr/sbin/policy-rc.d" &&
            as_root env DEBIAN_FRONTEND=noninteractive LC_ALL=C unshare --pid --fork --mount-proc="$debian/proc" \
                chroot "$debian" apt-get -qy install --no-install-recommends "${packages[@]}" &&
            as_root chroot "$debian" apt-get clean
    } >"$log" 2>&1 || { tail -n 20 "$log" >&2; die "cannot install Debian $suite; see $log"; }
    echo "${packages[*]}" >"$debian.packages"
}

# Runs in new namespaces. chroot would not work, because `docker exec` would then see the machine's root directory
# instead of its container's.
enter() {
    local dir
    mount --bind "$debian" "$debian"
    mount -t proc proc "$debian/proc"
    for dir in /sys /dev; do mount --rbind "$dir" "$debian$dir"; done
    mount -t tmpfs -o mode=755 run "$debian/run"
    for dir in "$root" "$target" "$cache"; do mount --bind --mkdir "$dir" "$debian$dir"; done
    printf '127.0.0.1 localhost %s\n::1 localhost\n' "$(uname -n)" >"$debian/etc/hosts"
    ip link set lo up
    cd "$debian"
    pivot_root . mnt
    export PATH=/usr/sbin:/usr/bin LC_ALL=C.UTF-8
    hash -r
    umount --lazy /mnt
    cd "$root"
    # This shell remains process 1, and reaps the daemons' orphaned children.
    "$@"
}

[[ $# -ge 2 && $1 =~ ^(trixie|sid|bootable|node)$ ]] || usage
suite=$1 release=$1 debian=$cache/debian-$1
shift
case $suite in
    trixie) packages+=("${podman_packages[@]}") ;;
    bootable) release=trixie packages=("${bootable_packages[@]}") ;;
    node) release=trixie packages=("${node_packages[@]}") ;;
esac
if [ $$ = 1 ]; then enter "$@"; exit; fi
take_turn "debian-$suite"
[ "$(cat "$debian.packages" 2>/dev/null)" = "${packages[*]}" ] || install_debian
end_turn
mkdir -p "$target"
as_root env -i HOME=/root XDG_CACHE_HOME="${cache%/*}" CARGO_TARGET_DIR="$target" PATH="$PATH" \
    unshare --mount --net --pid --fork --kill-child "$root/scripts/debian-root.sh" "$suite" "$@"
