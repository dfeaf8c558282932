# shellcheck shell=bash
# A virtual machine with Debian trixie as it boots: its kernel, systemd and AppArmor. Sourced after common.sh.

guest=$cache/guest

# guest_disk: builds the disk, kernel and initrd, unless the cache has ones built from the same packages and settings.
guest_disk() {
    local debian=$cache/debian-bootable recipe
    "$root/scripts/debian-root.sh" bootable true
    take_turn guest
    recipe=$({ declare -f guest_settings; cat "$debian/var/lib/dpkg/status" "$root/tests/kernel/checks.service"; } | sha256sum)
    if [ "$(cat "$guest/recipe" 2>/dev/null)" != "$recipe" ]; then
        say "making the guest's disk in $guest (once)"
        rm -rf "$guest"
        mkdir -p "$guest"
        guest_settings "$debian"
        # The disk is a sparse file that the user owns. It is large enough that the worker does not consider it full.
        truncate --size 8G "$guest/disk"
        as_root mke2fs -q -t ext4 -d "$debian" "$guest/disk"
        as_root cat "$debian/vmlinuz" >"$guest/kernel"
        as_root cat "$debian/initrd.img" >"$guest/initrd"
        echo "$recipe" >"$guest/recipe"
    fi
    end_turn
}

# guest_settings DEBIAN: writes the settings that an installer would, and the systemd unit that runs the checks.
guest_settings() {
    local etc=$1/etc
    echo guest | as_root tee "$etc/hostname" >/dev/null
    echo '127.0.0.1 localhost guest' | as_root tee "$etc/hosts" >/dev/null
    as_root truncate --size 0 "$etc/resolv.conf"
    echo 'share /mnt 9p trans=virtio,msize=512000 0 0' | as_root tee "$etc/fstab" >/dev/null
    as_root install -m 644 "$root/tests/kernel/checks.service" "$etc/systemd/system"
    as_root ln -sf ../checks.service "$etc/systemd/system/multi-user.target.wants"
}

# guest_command DIR: prints qemu's arguments, one a line. The guest has DIR at /mnt, one core and no network, and its
# disk forgets all changes. It logs to DIR/console.log.
guest_command() {
    local -a options=(
        root=/dev/vda rw console=ttyS0 panic=-1 fsck.mode=skip
        # These settings help under emulation, which is slow.
        mitigations=off systemd.default_timeout_start_sec=600
        # Without these settings, the kernel's log omits denials by explicit AppArmor rules, and rate-limits all others.
        apparmor.audit=noquiet sysctl.kernel.printk_ratelimit=0 log_buf_len=8M
    )
    printf '%s\n' qemu-system-x86_64 -machine q35 -accel "$(guest_accelerator)" -cpu max -smp 1 -m 2048 \
        -nodefaults -nic none -display none -no-reboot -device virtio-rng-pci \
        -serial "file:$1/console.log" -serial stdio \
        -kernel "$guest/kernel" -initrd "$guest/initrd" -append "${options[*]}" \
        -drive "file=$guest/disk,format=raw,if=virtio,snapshot=on" \
        -virtfs "local,path=$1,mount_tag=share,security_model=none"
}

# Some virtual machines have /dev/kvm although their CPU lacks virtualisation support. A stock kernel does not boot with
# KVM there.
guest_accelerator() {
    if [ -w /dev/kvm ] && grep -qwE 'vmx|svm' /proc/cpuinfo; then echo kvm; else echo tcg; fi
}
