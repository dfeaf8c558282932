"""Longshore as a user in the group docker."""

import pytest

from .machine import AS_USER, CHECKOUT, check_ended_cleanly
from .pipelines import Pipelines, Way


@pytest.fixture
def way(guest, up):
    return Way(guest, up)


def test_a_local_run(guest, no_broker):
    run = f"{AS_USER} longshore run {CHECKOUT}/tests/kernel/chain.yaml 2>&1"
    check_ended_cleanly(guest, guest.run(run))


class TestPipelines(Pipelines):
    pass
