"""A loop disk that can fill up or lose power, and a host whose Engine and worker keep their data on one."""

import os
import shlex
import shutil
import subprocess
import tempfile
import uuid
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from tests.harness import ADMIN, AS_ROOT, BINARY, ROOT, as_root, until
from tests.harness.engines import newer_programs

SCRIPTS = ROOT / "scripts"
NOT_ROOT = ["setpriv", "--reuid", "61001", "--regid", os.getgid(), "--clear-groups"]


class Disk:
    def __init__(self, folder):
        self.folder = folder
        self.image = folder / "image"
        self.path = folder / "disk"

    def mount(self):
        as_root("mount", "-o", "loop,X-mount.mkdir", self.image, self.path)
        as_root("chmod", "777", self.path)

    def unmount(self):
        as_root("umount", "--lazy", self.path)

    def copy(self):
        """Returns what the device holds now, without the page cache."""
        # Any fsync commits ext4's journal. That is the worst case: files have their names, and no content yet.
        as_root("dd", "if=/dev/zero", f"of={self.path}/journal", "count=1", "conv=fsync", "status=none")
        copy = self.folder / "copy"

        def copy_unchanged():
            before = self.image.stat().st_mtime_ns
            as_root("cp", "--sparse=always", self.image, copy)
            return before == self.image.stat().st_mtime_ns

        until("the disk was copied between two writes", copy_unchanged)
        return copy

    def fill(self, what, leave=0):
        """Uses up the `bytes`, or all `inodes` but `leave`."""
        ballast = self.path / "ballast"
        ballast.mkdir(exist_ok=True)
        if what == "inodes":
            for _ in range(os.statvfs(ballast).f_ffree - leave):
                os.close(tempfile.mkstemp(dir=ballast)[0])
            return
        as_root("sync", "-f", ballast)
        with (ballast / "zeros").open("ab") as zeros:
            for size in (1 << 20, 4096):
                with suppress(OSError):
                    while True:
                        os.posix_fallocate(zeros.fileno(), zeros.seek(0, os.SEEK_END), size)

    def free(self):
        shutil.rmtree(self.path / "ballast")


@contextmanager
def loop_disk(size, inodes):
    # Other users cannot enter pytest's directories.
    disk = Disk(Path(tempfile.mkdtemp(prefix="longshore-disk-")))
    disk.folder.chmod(0o755)
    as_root("mke2fs", "-qt", "ext4", "-m0", "-b4096", "-N", inodes, "-E", "lazy_itable_init=0", disk.image, size)
    disk.mount()
    try:
        yield disk
    finally:
        disk.unmount()
        as_root("rm", "-rf", "--one-file-system", disk.folder)


class Host:
    """An Engine of its own, and a worker in the fleet of `user`."""

    def __init__(self, user, disk, store, programs):
        self.user = user
        self.disk = disk
        self.store = store
        self.worker = None
        self.is_remote = False
        self.boot_id = disk.folder / "boot_id"  # what the worker sees after a power cut
        path = [str(programs)] if programs else []
        if store == "containerd":
            path.append(newer_programs())
        self.variables = [f"PATH={':'.join([*path, os.environ['PATH']])}", f"DOCKER_STORE={store}"]

    def services(self, verb, *args):
        as_root("env", *self.variables, SCRIPTS / "services.sh", verb, self.disk.path, *args)

    def install(self):
        self.services("up", "--only", "docker-3", "--while", os.getpid())
        settings = dict(line.split("=", 1) for line in (self.disk.path / "env").read_text().splitlines())
        self.engine = settings["LONGSHORE_TEST_DOCKER_3"]
        self.run_dir = Path(self.engine.removeprefix("unix://")).parent
        as_root("env", f"DOCKER_HOST={self.engine}", SCRIPTS / "base-image.sh", "test")
        as_root("sync", "-f", self.disk.path)

    def docker(self, *args):
        return as_root("docker", "--host", self.engine, *args)

    def wait_for_removals(self):
        containers = ["ps", "--all", "--quiet", "--filter", r"name=\.[0-9a-f]{32}\."]
        until("the steps' containers are gone", lambda: not self.docker(*containers))
        until("their files are gone", lambda: not self.stored("holders"))

    def containers(self, *flags):
        """Docker 20.10 can go on listing a container that it has removed at its start, but without a name."""
        return self.docker("ps", "--all", "--format", "{{.Names}}", *flags).split()

    def images(self, pattern):
        return self.docker("images", "--format", "{{.Repository}}:{{.Tag}}", pattern).split()

    def stored(self, directory):
        """The entries of a directory of the volume with the workers' own layers. This works on a full disk."""
        listed = as_root("find", self.disk.path / "data", "-maxdepth", "6", "-path", f"*/_data/{directory}/*", "-prune")
        return [Path(path).name.replace("+", "/") for path in listed.split() if "longshore-layers" in path]

    def stacks(self):
        """The cached snapshots that are layers of the workers' own."""
        return [name for name in self.stored("names") if name.startswith("longshore/cache")]

    def remove_stacks(self):
        """Removes the volume, as an operator does who has stopped the workers. Images keep no tag for it."""
        until("no container has the volume", lambda: not self.containers("--filter", "volume=longshore-layers"))
        self.docker("volume", "rm", "--force", "longshore-layers")
        for tag in self.images("longshore-base"):
            self.docker("rmi", tag)

    def sizes(self, name):
        """The sizes of all files of this name in the Engine's layers and volumes."""
        find = [*AS_ROOT, "find", self.disk.path / "data", "-type", "f", "-name", name, "-printf", "%s "]
        # Files come and go during the search, which `find` reports as errors.
        return [int(size) for size in subprocess.run(find, capture_output=True, check=False).stdout.split()]

    def in_this_boot(self):
        """A command for root that executes its arguments with the host's boot id."""
        script = f'mount --bind {self.boot_id} /proc/sys/kernel/random/boot_id && exec "$@"'
        return ["unshare", "--mount", "sh", "-c", script, "sh"] if self.boot_id.exists() else []

    def on_another_machine(self, name, has_engine):
        """A command for root that executes its arguments with this host name, another boot id, and no Engine data."""
        boot_id = self.disk.folder / "remote_boot_id"
        boot_id.write_text(f"{uuid.UUID(int=1)}\n")
        script = f"hostname {name} && mount -t tmpfs none {self.disk.path}/data"
        if has_engine:
            networks = self.disk.path / "data/docker-3/network/files"
            script += f" && mkdir -p {networks} && echo others >{networks}/local-kv.db"
        script += f' && mount --bind {boot_id} /proc/sys/kernel/random/boot_id && exec "$@" --direct'
        return ["unshare", "--mount", "--uts", "sh", "-c", script, "sh"]

    def start_worker(
        self, *flags, prefix=(), engine=None, slots=1, remote=False, name="remote", has_engine=True, state=None
    ):
        """`prefix` is a command that root runs, and that executes its arguments.

        A `remote` worker has a host `name`, a boot id and a disk of its own, and survives the Engine's power cuts.
        With `has_engine`, its machine has another Engine's data at the same path.
        """
        self.is_remote = remote
        prefix = [*(self.on_another_machine(name, has_engine) if remote else self.in_this_boot()), *prefix]
        if prefix:
            command = [*AS_ROOT, *map(str, prefix), shutil.copy(BINARY, self.disk.folder)]
            self.user.binary = self.disk.folder / "worker.sh"
            self.user.binary.write_text(f'#!/bin/sh\ncd /; exec {shlex.join(command)} "$@"\n')
            self.user.binary.chmod(0o755)
        flags = ["--docker", engine or self.engine, "--slots", str(slots), *flags]
        state = state or (self.disk.folder if remote else self.disk.path) / "worker"
        self.worker = self.user.worker(ADMIN, *flags, state=state)
        self.user.binary = BINARY

    def cut_power(self, while_off=lambda: None):
        """Boots the Engine again from what had reached the disk. The caller starts the worker."""
        daemons = [(self.run_dir / f"{name}-3.pid").read_text().strip() for name in ("docker", "containerd")]
        as_root("sh", "-c", f"kill -STOP {' '.join(daemons)}")
        if self.worker.poll() is None and not self.is_remote:
            # Under sudo, the worker is a child of the process that was started.
            children = Path(f"/proc/{self.worker.pid}/task/{self.worker.pid}/children").read_text()
            as_root("sh", "-c", f"kill -KILL {self.worker.pid} {children}")
            self.worker.wait()
        copy = self.disk.copy()
        self.services("down")
        self.disk.unmount()
        copy.replace(self.disk.image)
        self.disk.mount()
        while_off()
        self.boot_id.write_text(f"{uuid.uuid4()}\n")
        as_root("mkdir", "-p", self.run_dir)
        self.services("start", "docker-3")


@contextmanager
def own_host(user, store="overlay2", inodes=20_000, programs=None, size="512M"):
    """`programs` is a directory in which the Engine looks for programs first."""
    with loop_disk(size, inodes) as disk, ExitStack() as cleanup:
        host = Host(user, disk, store, programs)
        cleanup.callback(host.services, "down")
        cleanup.callback(user.stop)
        host.install()
        user.env["LONGSHORE_TOKEN"] = ADMIN
        user.coordinator()
        yield host
