"""Longshore as root, under the units of deploy/systemd."""

import pytest

from .machine import UNITS_LOG
from .pipelines import Pipelines, Way


@pytest.fixture
def way(guest, units):
    return Way(guest, units)


class TestPipelines(Pipelines):
    pass


def test_a_stopped_worker_finishes_its_step(guest, units):
    guest.start_waiting_step()
    guest.run("systemctl stop --no-block longshore-worker")
    guest.until(UNITS_LOG, prints="stopping when the running")
    guest.end_waiting_step()
    guest.check_waiting_step_passed_at_once()
