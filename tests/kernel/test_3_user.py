"""Longshore as a user in the group docker."""

import pytest

from .machine import AS_USER, CHECKOUT, check_ended_cleanly
from .pipelines import Pipelines, Way


@pytest.fixture
def way(guest, up):
    return Way(guest, up)


def test_a_local_run(guest):
    # It has a state directory of its own, because the checker of `up` reads only the database of `up`.
    run = f"{AS_USER} env LONGSHORE_STATE=/home/dev/local longshore run {CHECKOUT}/tests/kernel/chain.yaml 2>&1"
    check_ended_cleanly(guest, guest.run(run))


class TestPipelines(Pipelines):
    pass
