"""Snapshots move between a release's worker and today's."""

import pytest

from tests.harness import ADMIN, BINARY
from tests.hosts.disks import own_host
from tests.hosts.test_exchanges import CHECK, STORES, pipeline


@pytest.mark.releases(first="0.2.0")
@pytest.mark.parametrize("store", STORES)
def test_snapshots_move_in_both_directions(user, old, store):
    with own_host(user, store) as host:
        host.start_worker()
        user.binary = old
        user.worker(ADMIN, "--pool", "released")
        user.binary = BINARY
        parent, _ = pipeline()
        there = {"name": "there", "from": "parent", "pool": "released", "run": f"{CHECK}; echo old >/old"}
        ended = user.run(parent, there, {"from": "there", "pool": "default", "run": f"{CHECK}; grep old /old"})
        assert ended.outcome() == "passed"
        assert [len(step["attempts"]) for step in ended.steps.values()] == [1, 1, 1]
        assert [name.endswith(".local") for name in host.images("longshore/cache")] == [True]
