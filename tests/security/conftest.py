"""What all tests use, and the table at the end.

A test's docstring is its line of the table: the claim, ` | `, and what is tried.
"""

import os
import subprocess

import pytest
from harness import ENGINE, ROOT, Longshore


@pytest.fixture
def longshore(tmp_path):
    own = Longshore(tmp_path)
    yield own
    own.stop()


@pytest.fixture(scope="session")
def tools():
    """An image with Python, the programs that fetch packages, and sudo."""
    tag = "longshore-test/tools:latest"
    subprocess.run([ROOT / "scripts/base-image.sh", "tools", tag], env=os.environ | {"DOCKER_HOST": ENGINE}, check=True)
    return tag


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
