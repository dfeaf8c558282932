"""Coordinators and workers of the binary under test. `scripts/test-dashboards.sh` sets the variables."""

import os
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from engine_proxy import EngineProxy
from processes import ROOT, Processes, free_address

TOKEN = "admin-token"
LEASE_S = 15  # half the default, and still longer than a busy machine stalls
DISK_BYTES = 20 << 20  # in memory
USUAL_DISK_USE = 0.4


@dataclass
class Coordinator:
    address: str
    process: subprocess.Popen


@dataclass
class Worker:
    address: str
    process: subprocess.Popen
    engine: EngineProxy


class Fleet:
    """A fleet whose processes are all stopped by `cleanup`."""

    def __init__(self, home: Path, processes: Processes, cleanup: ExitStack) -> None:
        self.home, self.processes, self.cleanup = home, processes, cleanup
        self.coordinators: dict[str, Coordinator] = {}
        self.workers: dict[str, Worker] = {}
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("LONGSHORE_")}
        self.env |= {
            "LONGSHORE_AMQP": os.environ["LONGSHORE_TEST_AMQP"],
            "LONGSHORE_LEASE": str(LEASE_S),
            "LONGSHORE_SERVICES": os.environ["LONGSHORE_TEST_MARK"],
            "LONGSHORE_STATE": str(home / "state"),
            "LONGSHORE_TOKEN": TOKEN,
        }

    def start(self, name: str, *args: str) -> subprocess.Popen:
        return self.processes.start(name, [os.environ["LONGSHORE_BINARY"], *args], self.env)

    def cli(self, *args: str) -> str:
        command = [os.environ["LONGSHORE_BINARY"], *args]
        return subprocess.run(command, env=self.env, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()

    def add_coordinator(self, name: str) -> None:
        address = free_address()
        self.env.setdefault("LONGSHORE_COORDINATOR", f"http://{address}")
        flags = ["--listen", address, "--database", os.environ["LONGSHORE_TEST_POSTGRES"]]
        self.coordinators[name] = Coordinator(address, self.start(name, "coordinator", *flags))

    def add_worker(self, name: str, slots: int, *flags: str) -> None:
        """Starts a worker. Its name determines its pool: `build-1` is in the pool `build`."""
        address, path = free_address(), self.home / f"{name}.sock"
        engine = EngineProxy(path, os.environ["LONGSHORE_TEST_DOCKER_1"].removeprefix("unix://"), self.mount_disk(name))
        self.cleanup.callback(engine.server_close)
        self.cleanup.callback(engine.shutdown)
        fill(engine.disk, USUAL_DISK_USE)
        flags += ("--state", str(self.home / name), "--docker", f"unix://{path}", "--metrics", address)
        flags += ("--pool", name.partition("-")[0], "--slots", str(slots))
        self.workers[name] = Worker(address, self.start(name, "worker", *flags), engine)

    def mount_disk(self, name: str) -> Path:
        """Mounts a disk in the services' data directory, so that `services.sh down` unmounts it even after a crash."""
        disk = Path(os.environ["LONGSHORE_TEST_DIR"], "data", f"disk-{name}")
        as_root("mount", "-t", "tmpfs", "-o", f"X-mount.mkdir,size={DISK_BYTES}", "longshore", str(disk))
        return disk


def fill(disk: Path, share: float) -> None:
    with open(disk / "ballast", "ab") as ballast:
        os.posix_fallocate(ballast.fileno(), 0, int(DISK_BYTES * share))


def service(verb: str, name: str) -> None:
    subprocess.run([ROOT / "scripts/services.sh", verb, os.environ["LONGSHORE_TEST_DIR"], name], check=True)


def rabbitmqctl(*args: str) -> None:
    as_root(os.environ["LONGSHORE_TEST_RABBITMQCTL"], "--quiet", *args)


def as_root(*command: str) -> None:
    subprocess.run(command if os.geteuid() == 0 else ["sudo", *command], check=True)
