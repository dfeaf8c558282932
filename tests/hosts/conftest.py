"""Somebody who operates hosts. `scripts/test-hosts.sh` sets the variables."""

import pytest
from harness import Longshore


@pytest.fixture
def user(tmp_path):
    own = Longshore(tmp_path)
    yield own
    own.stop()
