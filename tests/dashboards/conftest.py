"""Plays the scenario once. The tests then read what Prometheus has stored."""

import os
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from fleet import TOKEN, Fleet
from load import Load
from processes import Processes
from prometheus import Prometheus
from scenario import Scenario


@pytest.fixture(scope="session")
def played():
    with ExitStack() as session:
        # pytest's temporary directory cannot be used, because a Unix socket's path is limited to 108 bytes.
        home = Path(session.enter_context(tempfile.TemporaryDirectory(prefix="longshore-", ignore_cleanup_errors=True)))
        # Keep these logs next to the services' log directory, which belongs to root. Both are kept if the suite fails.
        logs = Path(os.environ["LONGSHORE_TEST_DIR"], "suite-log")
        logs.mkdir()
        prometheus = Prometheus(home, session.enter_context(closing(Processes(logs))), TOKEN)
        with ExitStack() as proxies, closing(Processes(logs)) as processes:
            scenario = Scenario(Fleet(home, processes, proxies), prometheus)
            scenario.start_fleet()
            with closing(Load(scenario.fleet)):
                scenario.play()
        yield scenario
