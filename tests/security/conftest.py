"""What all tests use, and the table at the end.

A test's docstring is its line of the table: the claim, ` | `, and what is tried.
"""

import pytest

from tests.harness import Longshore, host_image

from . import packages
from .network import World


@pytest.fixture
def longshore(tmp_path):
    own = Longshore(tmp_path)
    yield own
    own.stop()


@pytest.fixture(scope="session")
def tools():
    """An image with Python, the programs that fetch packages, and sudo."""
    return host_image("tools")


@pytest.fixture(scope="session")
def clients():
    """Like `tools`, with programs that ignore the proxy variables."""
    return host_image("clients")


@pytest.fixture(scope="session")
def world(tmp_path_factory):
    own = World(tmp_path_factory.mktemp("world"))
    yield own
    for process in own.processes:
        process.communicate()


@pytest.fixture
def run(longshore, world, tools):
    longshore.prefix = world.enter
    (world.folder / "requests").write_text("")
    (world.folder / "lookups").write_text("")
    packages.put(longshore.home / "ca/ca.pem", (world.folder / "ca.pem").read_text())
    sources = [{"path": "ca", "target": "/ca"}]

    def run(script, network, *flags, more=(), **keys):
        step = {"image": tools, "run": script, "network": network, "sources": sources} | keys
        return longshore.run(step, *more, flags=flags)

    return run


TABLE = []


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    report = yield
    if call.when == "call" or report.failed:
        claim, tried = " ".join(item.function.__doc__.split()).split(" | ")
        case = f": {item.callspec.id}" if hasattr(item, "callspec") else ""
        seen = "".join(f"; {value}" for _, value in item.user_properties)
        TABLE.append((claim, tried + case, ("holds" if report.passed else "FAILED") + seen))
    return report


def pytest_terminal_summary(terminalreporter):
    rows = [("claim", "try", "result"), *TABLE]
    widths = [max(len(row[column]) for row in rows) for column in (0, 1)]
    terminalreporter.line("")
    for claim, tried, result in rows:
        terminalreporter.line(f"{claim:{widths[0]}}  {tried:{widths[1]}}  {result}")
