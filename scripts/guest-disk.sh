#!/usr/bin/env bash
# Makes the disk, the kernel and the initrd of the virtual machine of tests/kernel: Debian trixie as it boots, with
# systemd and AppArmor. They are kept in the cache as long as their packages and settings stay the same.
#
#   guest-disk.sh
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"

guest=$cache/guest debian=$cache/debian-bootable unit=$root/tests/kernel/shell.service

# Writes the settings that an installer would, and the systemd unit through which the tests give commands.
write_settings() {
    local etc=$debian/etc
    echo guest | as_root tee "$etc/hostname" >/dev/null
    echo '127.0.0.1 localhost guest' | as_root tee "$etc/hosts" >/dev/null
    as_root truncate --size 0 "$etc/resolv.conf"
    echo 'share /mnt 9p trans=virtio,msize=512000 0 0' | as_root tee "$etc/fstab" >/dev/null
    as_root install -m 644 "$unit" "$etc/systemd/system"
    as_root ln -sf ../shell.service "$etc/systemd/system/multi-user.target.wants"
}

[ $# = 0 ] || usage
[ "$(uname -m)" = x86_64 ] || die "needs an x86-64 machine"
"$root/scripts/debian-root.sh" bootable true
take_turn guest
recipe=$({ declare -f write_settings; cat "$debian/var/lib/dpkg/status" "$unit"; } | sha256sum)
[ "$(cat "$guest/recipe" 2>/dev/null)" != "$recipe" ] || exit 0

say "making the guest's disk in $guest (once)"
rm -rf "$guest"
mkdir -p "$guest"
write_settings
# The disk is a sparse file that the user owns. It is large enough that the worker does not consider it full.
truncate --size 8G "$guest/disk"
as_root mke2fs -q -t ext4 -d "$debian" "$guest/disk"
as_root cat "$debian/vmlinuz" >"$guest/kernel"
as_root cat "$debian/initrd.img" >"$guest/initrd"
echo "$recipe" >"$guest/recipe"
