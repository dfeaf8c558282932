"""Fleets of the chart's pods on the suite's services. `scripts/test-charts.sh` sets the variables."""

import json
import os
import socket
import subprocess
import uuid
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import requests

pytest.register_assert_rewrite("node")

from chart import Rendering, render  # noqa: E402
from node import TIMEOUT_S, Node, Pod  # noqa: E402

os.environ["no_proxy"] = "*"

BUSYBOX = "longshore-test/busybox:latest"
TOKEN = "the-token"

# The tests in cluster/ are a separate suite, which scripts/test-cluster.sh runs.
collect_ignore = ["cluster"]


class Client:
    """Runs Longshore's command line against a pod, as a user would after `kubectl port-forward`."""

    def __init__(self, coordinator: Pod) -> None:
        self.env = {"LONGSHORE_COORDINATOR": coordinator.url("http"), "LONGSHORE_TOKEN": TOKEN}
        self.env["LONGSHORE_STATE"] = str(coordinator.node.home / "client")

    def run(self, *args: str, stdin: str = "", code: int = 0) -> str:
        command = [os.environ["LONGSHORE_BINARY"], *args]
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


def docker(*args: str) -> str:
    return subprocess.check_output(["docker", "--host", os.environ["LONGSHORE_TEST_DOCKER_1"], *args], text=True)


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


@pytest.fixture
def site(tmp_path) -> dict:
    """The values that put a fleet on the suite's services, and keep it off the machine's own paths and ports."""
    engine = Path(os.environ["LONGSHORE_TEST_DOCKER_1"].removeprefix("unix://"))
    # Use a symbolic link, because the real /var/run is one.
    (tmp_path / "var-run").symlink_to(engine.parent)
    data_root = docker("info", "--format", "{{.DockerRootDir}}").strip()
    return {
        "broker": {"url": os.environ["LONGSHORE_TEST_AMQP"], "prefix": f"charts-{uuid.uuid4().hex}"},
        "auth": {"token": TOKEN},
        "coordinator": {"port": free_port()},
        "worker": {
            "metricsPort": free_port(),
            "docker": {"socket": str(tmp_path / "var-run" / engine.name), "dataRoot": data_root, "containerdRoot": ""},
            "stateHostPath": str(tmp_path / "node/state"),
        },
        "tests": {"stepImage": BUSYBOX},
    }


@pytest.fixture
def install(tmp_path):
    """Makes the test's node, from a rendering or from layers of values. Its pods end with the test."""
    nodes = []

    def install(*layers: dict, rendering: Rendering | None = None, namespace: str = "default", secrets=None) -> Node:
        (tmp_path / "node").mkdir()
        nodes.append(Node(tmp_path / "node", rendering or render(*layers), namespace, secrets or {}))
        return nodes[-1]

    yield install
    for node in nodes:
        node.close()


@pytest.fixture
def bucket() -> dict:
    """The chart values that store blobs in an empty S3 bucket."""
    server, name = os.environ["LONGSHORE_TEST_S3"], f"charts-{uuid.uuid4().hex}"
    requests.put(f"{server}/{name}", timeout=TIMEOUT_S).raise_for_status()
    variables = {"ENDPOINT": server, "REGION": "us-east-1", "ACCESS_KEY_ID": "tester", "SECRET_ACCESS_KEY": "secret"}
    env = [{"name": f"AWS_{name}", "value": value} for name, value in variables.items()]
    return {"coordinator": {"blobs": f"s3://{name}/fleet", "extraEnv": env}}


@pytest.fixture
def database():
    """The URL of an empty Postgres database."""
    server, name = os.environ["LONGSHORE_TEST_POSTGRES"], f"charts_{uuid.uuid4().hex}"
    subprocess.run(["psql", server, "--quiet", "--command", f"CREATE DATABASE {name}"], check=True)
    yield urlsplit(server)._replace(path=name).geturl()
    subprocess.run(["psql", server, "--quiet", "--command", f"DROP DATABASE {name} WITH (FORCE)"], check=True)
