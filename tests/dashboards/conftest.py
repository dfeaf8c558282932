"""Plays the scenario once. The tests then read what Prometheus has stored."""

import tempfile
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.harness import services

from .fleet import Fleet
from .load import Load
from .prometheus import Prometheus
from .scenario import Scenario


@pytest.fixture(scope="session")
def played(tmp_path_factory):
    services.start("rabbitmq", "rabbitmq-metrics", "postgres", "docker-1")
    with closing(Prometheus(tmp_path_factory.mktemp("prometheus"))) as prometheus:
        with ExitStack() as cleanup:
            # pytest's temporary directory cannot be used, because a Unix socket's path is limited to 108 bytes.
            sockets = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="longshore-")))
            scenario = Scenario(Fleet(tmp_path_factory.mktemp("fleet"), sockets, cleanup), prometheus)
            # After a failure the checker is left out, because the coordinator may be frozen.
            cleanup.callback(scenario.fleet.stop_processes)
            scenario.start_fleet()
            with closing(Load(scenario.fleet)):
                scenario.play()
            scenario.fleet.stop()
        yield scenario
