"""A machine in namespaces. It has its own root directory, disk and cgroups, so all paths are the usual ones."""

import subprocess
from pathlib import Path

from tests.harness import CACHE, until
from tests.harness.guests import Guest

DISK_BYTES = 4 << 30
NAMESPACES = ["--mount", "--net", "--pid", "--uts", "--ipc", "--cgroup"]


def hierarchies() -> dict[Path, str]:
    """Where this machine has mounted cgroup v1, with the options that mount each hierarchy again."""
    mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
    found = {Path(path): options for _, path, kind, options, *_ in mounts if kind == "cgroup"}
    return {path: f"none,{it}" if "name=" in it else it for path, it in found.items()}


class Machine(Guest):
    """Its name is that of the new directory `home`. It has no network until somebody plugs one in."""

    def __init__(self, home: Path, visible: list[Path]) -> None:
        self.name, mounted = home.name, hierarchies()
        home.mkdir()
        subprocess.run(["mke2fs", "-q", "-t", "ext4", "-m", "0", home / "disk", f"{DISK_BYTES >> 20}M"], check=True)
        # The kubelet takes over the root cgroup, which in the machine's namespace is one of these.
        self.cgroups = [path / f"{home.parent.name}-{self.name}" for path in mounted]
        for cgroup in self.cgroups:
            cgroup.mkdir()
            for inherited in filter(Path.exists, [cgroup / "cpuset.cpus", cgroup / "cpuset.mems"]):
                inherited.write_text((cgroup.parent / inherited.name).read_text())
        join = "".join(f"echo $$ >{cgroup}/cgroup.procs; " for cgroup in self.cgroups)
        names = " ".join(f"{path.name}:{options}" for path, options in mounted.items())
        boot = [Path(__file__).with_name("boot.sh"), home, CACHE / "debian-node", names, *visible]
        clean = ["env", "--ignore-environment", "HOME=/root", "LC_ALL=C.UTF-8", "PATH=/usr/sbin:/usr/bin:/sbin:/bin"]
        unshare = ["unshare", *NAMESPACES, "--fork", "--kill-child"]
        super().__init__([*clean, "sh", "-ec", f'{join}exec "$@"', "-", *unshare, *boot], home)

    def write(self, path: str, text: str) -> None:
        self.run(f"install -D -m 644 /dev/stdin {path} <<'END'\n{text}\nEND")

    def outside(self, path: str) -> Path:
        """The path by which the test's process reaches one of the machine's files."""
        return Path(f"/proc/{self.process.pid}/root{path}")

    def close(self) -> None:
        super().close()
        until("its cgroups are empty", self.remove_cgroups)
        (self.folder / "disk").unlink()

    def remove_cgroups(self) -> bool:
        subprocess.run(["find", *self.cgroups, "-depth", "-type", "d", "-delete"], capture_output=True, check=False)
        return not any(cgroup.exists() for cgroup in self.cgroups)
