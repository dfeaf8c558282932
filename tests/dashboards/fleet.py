"""Coordinators and workers of the binary under test."""

import os
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from tests.harness import ADMIN, Longshore, as_root, free_port, services

from .engine_proxy import EngineProxy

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


class Fleet(Longshore):
    """`cleanup` stops the proxies of the workers' Engines, whose sockets are in `sockets`."""

    def __init__(self, home: Path, sockets: Path, cleanup: ExitStack) -> None:
        super().__init__(home)
        self.sockets, self.cleanup = sockets, cleanup
        self.coordinators: dict[str, Coordinator] = {}
        self.workers: dict[str, Worker] = {}
        self.env |= {"LONGSHORE_LEASE": str(LEASE_S), "LONGSHORE_TOKEN": ADMIN, "LONGSHORE_PREFIX": "longshore"}

    def cli(self, *args: str) -> str:
        return subprocess.check_output([self.binary, *args], env=self.env, text=True).strip()

    def stop_processes(self) -> None:
        """After SIGTERM, a worker would wait for its faulty Docker Engine. The containers go with the services."""
        for process in self.processes:
            process.kill()
            process.wait()

    def add_coordinator(self, name: str) -> None:
        address = free_address()
        self.env.setdefault("LONGSHORE_COORDINATOR", f"http://{address}")
        flags = ["--listen", address, "--database", services.postgres()]
        self.coordinators[name] = Coordinator(address, self.spawn("coordinator", *flags))

    def add_worker(self, name: str, slots: int, *flags: str) -> None:
        """Starts a worker. Its name determines its pool: `build-1` is in the pool `build`."""
        address, path = free_address(), self.sockets / f"{name}.sock"
        engine = EngineProxy(path, services.engine().removeprefix("unix://"), self.mount_disk(name))
        self.cleanup.callback(engine.server_close)
        self.cleanup.callback(engine.shutdown)
        fill(engine.disk, USUAL_DISK_USE)
        flags += ("--state", str(self.home / name), "--docker", f"unix://{path}", "--metrics", address)
        flags += ("--pool", name.partition("-")[0], "--slots", str(slots))
        self.workers[name] = Worker(address, self.spawn("worker", *flags), engine)

    def mount_disk(self, name: str) -> Path:
        """Mounts a disk in the services' data directory, so that `services.sh down` unmounts it even after a crash."""
        disk = services.DIRECTORY / "data" / f"disk-{name}"
        as_root("mount", "-t", "tmpfs", "-o", f"X-mount.mkdir,size={DISK_BYTES}", "longshore", str(disk))
        return disk


def fill(disk: Path, share: float) -> None:
    with open(disk / "ballast", "ab") as ballast:
        os.posix_fallocate(ballast.fileno(), 0, int(DISK_BYTES * share))


def rabbitmqctl(*args: str) -> None:
    as_root(services.variable("rabbitmq", "RABBITMQCTL"), "--quiet", *args)


def free_address() -> str:
    return f"127.0.0.1:{free_port()}"
