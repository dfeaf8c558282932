"""One control plane for all tests, and a namespace for each."""

from pathlib import Path

import pytest

from tests.harness import free_port, releases

from .control_plane import ControlPlane
from .release import Release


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
    return releases.chart_of("0.2.0", tmp_path_factory.mktemp("released"))
