"""Fleets of the chart's pods on the suite's services."""

import subprocess
import uuid
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import requests

from tests.harness import BUSYBOX, TIMEOUT_S, docker, free_port, services

from .chart import Rendering, render
from .client import TOKEN
from .node import Node


@pytest.fixture
def site(tmp_path) -> dict:
    """The values that put a fleet on the suite's services, and keep it off the machine's own paths and ports."""
    engine = Path(services.engine().removeprefix("unix://"))
    # Use a symbolic link, because the real /var/run is one.
    (tmp_path / "var-run").symlink_to(engine.parent)
    data_root = docker("info", "--format", "{{.DockerRootDir}}").strip()
    return {
        "broker": {"url": services.amqp(), "prefix": f"charts-{uuid.uuid4().hex}"},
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
    server, name = services.s3(), f"charts-{uuid.uuid4().hex}"
    requests.put(f"{server}/{name}", timeout=TIMEOUT_S).raise_for_status()
    variables = {"ENDPOINT": server, "REGION": "us-east-1", "ACCESS_KEY_ID": "tester", "SECRET_ACCESS_KEY": "secret"}
    env = [{"name": f"AWS_{name}", "value": value} for name, value in variables.items()]
    return {"coordinator": {"blobs": f"s3://{name}/fleet", "extraEnv": env}}


@pytest.fixture
def database():
    """The URL of an empty Postgres database."""
    server, name = services.postgres(), f"charts_{uuid.uuid4().hex}"
    subprocess.run(["psql", server, "--quiet", "--command", f"CREATE DATABASE {name}"], check=True)
    yield urlsplit(server)._replace(path=name).geturl()
    subprocess.run(["psql", server, "--quiet", "--command", f"DROP DATABASE {name} WITH (FORCE)"], check=True)
