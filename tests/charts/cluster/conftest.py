"""One control plane for all tests, and a namespace for each."""

import subprocess
from pathlib import Path

import pytest

from tests.harness import ROOT, free_port

from .control_plane import ControlPlane
from .release import Release

RELEASED = "def7e99"  # 0.2.0, as CHANGELOG.md names it


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    cluster = ControlPlane(tmp_path_factory.mktemp("cluster"), [free_port() for _ in range(3)])
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.stop()


@pytest.fixture
def release(cluster) -> Release:
    return Release(cluster)


@pytest.fixture(scope="session")
def old_chart(tmp_path_factory) -> Path:
    home = tmp_path_factory.mktemp("released")
    archive = subprocess.run(["git", "archive", RELEASED, "charts"], cwd=ROOT, capture_output=True, check=False)
    assert archive.returncode == 0, f"needs commit {RELEASED}: fetch the whole history first"
    subprocess.run(["tar", "--extract", "--directory", home], input=archive.stdout, check=True)
    return home / "charts/longshore"
