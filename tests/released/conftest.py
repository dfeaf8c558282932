"""Each test runs for each earlier release in `commits`. RELEASES=0.3.0,0.4.0 selects some."""

import os

import pytest

from tests.harness import CACHE
from tests.harness.releases import COMMITS

RELEASES = list(COMMITS)


def pytest_generate_tests(metafunc):
    """`@pytest.mark.releases(first, last)` limits a test to the releases that have its subject."""
    mark = metafunc.definition.get_closest_marker("releases")
    limits = {"first": RELEASES[0], "last": RELEASES[-1]} | (mark.kwargs if mark else {})
    selected = os.environ["RELEASES"].split(",") if os.environ.get("RELEASES") else RELEASES
    assert set(selected) <= set(RELEASES), f"the releases are {RELEASES}"
    releases = RELEASES[RELEASES.index(limits["first"]) : RELEASES.index(limits["last"]) + 1]
    metafunc.parametrize("release", [it for it in releases if it in selected])


@pytest.fixture
def old(release):
    """The release's program."""
    return str(CACHE / "released" / COMMITS[release])
