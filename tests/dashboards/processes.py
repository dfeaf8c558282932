"""Starts processes with a log each, and ends them."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


class Processes:
    def __init__(self, logs: Path) -> None:
        self.logs, self.started = logs, []

    def start(self, name: str, command: list[str], env: dict | None = None) -> subprocess.Popen:
        with open(self.logs / f"{name}.log", "ab") as log:
            process = subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.started.append(process)
        return process

    def close(self) -> None:
        """Kills the processes. After SIGTERM, a worker would wait for its faulty Docker Engine. `services.sh down`
        removes the containers."""
        for process in self.started:
            process.kill()
            process.wait()


def free_address() -> str:
    """Reserves a port through the shell scripts' allocator, which other suites on this machine also use."""
    command = ["bash", "-c", ". scripts/lib/common.sh; free_port"]
    return "127.0.0.1:" + subprocess.check_output(command, cwd=ROOT, text=True).strip()
