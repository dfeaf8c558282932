"""A user of a fleet whose processes are the chart's pods."""

import json
import subprocess

from tests.harness import BINARY, BUSYBOX, TIMEOUT_S

from .node import Pod

TOKEN = "the-token"


class Client:
    """Runs Longshore's command line against a pod, as a user would after `kubectl port-forward`."""

    def __init__(self, coordinator: Pod) -> None:
        self.env = {"LONGSHORE_COORDINATOR": coordinator.url("http"), "LONGSHORE_TOKEN": TOKEN}
        self.env["LONGSHORE_STATE"] = str(coordinator.node.home / "client")

    def run(self, *args: str, stdin: str = "", code: int = 0) -> str:
        command = [BINARY, *args]
        done = subprocess.run(
            command, env=self.env, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
        )
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout

    def objects(self, *args: str) -> list[dict]:
        return [json.loads(line) for line in self.run(*args, "--output", "json").splitlines()]

    def submit(self, *steps: dict) -> str:
        steps = [{"name": "step"} | ({} if "from" in step else {"image": BUSYBOX}) | step for step in steps]
        return self.run("submit", "-", stdin=json.dumps({"name": "test", "steps": steps})).strip()

    def passes(self, *steps: dict) -> str:
        return self.run("watch", self.submit(*steps))
