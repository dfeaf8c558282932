"""Debian trixie under qemu, with one core and no network. Its disk forgets all changes."""

import os
import re
from pathlib import Path

from tests.harness import CACHE
from tests.harness.guests import Guest

# The guest works on its own disk, because files in the shared directory have this machine's owners and modes.
CHECKOUT = "/opt/checkout"
UNITS = "longshore-coordinator longshore-worker"
UNITS_LOG = "journalctl --sync; journalctl --no-pager --output cat --unit 'longshore-*'"
AS_USER = "setpriv --reuid dev --regid dev --init-groups --reset-env"

KERNEL_OPTIONS = [
    "root=/dev/vda rw console=ttyS0 panic=-1 fsck.mode=skip",
    # These help under emulation, which is slow.
    "mitigations=off systemd.default_timeout_start_sec=600",
    # Without these, the kernel's log omits denials by explicit AppArmor rules, and rate-limits all others.
    "apparmor.audit=noquiet sysctl.kernel.printk_ratelimit=0 log_buf_len=8M",
]


def boot(folder):
    """The guest has `folder` at /mnt, and logs to its `console.log`."""
    files = CACHE / "guest"
    command = ["qemu-system-x86_64", "-machine", "q35", "-accel", accelerator(), "-cpu", "max", "-smp", "1"]
    command += ["-m", "2048", "-nodefaults", "-nic", "none", "-display", "none", "-no-reboot"]
    command += ["-device", "virtio-rng-pci", "-serial", f"file:{folder}/console.log", "-serial", "stdio"]
    command += ["-kernel", files / "kernel", "-initrd", files / "initrd", "-append", " ".join(KERNEL_OPTIONS)]
    command += ["-drive", f"file={files}/disk,format=raw,if=virtio,snapshot=on"]
    command += ["-virtfs", f"local,path={folder},mount_tag=share,security_model=none"]
    # The limit ends a guest that hangs, or whose tests were killed.
    return Guest(["timeout", "--foreground", "90m", *command], folder)


def accelerator():
    # Some virtual machines have /dev/kvm although their CPU lacks support for it. A stock kernel does not boot there.
    has_support = re.search(r"\b(vmx|svm)\b", Path("/proc/cpuinfo").read_text())
    return "kvm" if has_support and os.access("/dev/kvm", os.W_OK) else "tcg"


def check_ended_cleanly(guest, log):
    assert log
    # Under emulation, any statement can take a second.
    assert re.findall(r".*(?:(?:WARN|ERROR) (?!sqlx::query: slow statement)|warning:).*", log) == []
    assert guest.run("docker ps --all --quiet") == ""
