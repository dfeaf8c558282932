"""Snapshots move between a release's worker and today's."""

import pytest

from tests.harness import ADMIN, BINARY, BUSYBOX
from tests.hosts.disks import own_host
from tests.hosts.test_moved_files import EXACT, check_both_directions, image_tar, two_engines  # noqa: F401
from tests.hosts.test_own_layers import CHECK, STORES, check_saved, pipeline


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
        assert len(host.stacks()) == 1


@pytest.mark.releases(first="0.4.0")
@pytest.mark.parametrize("through", ["coordinator", "registry"])
@pytest.mark.parametrize("way", ["own", "commit"])
def test_random_files_move_in_both_directions(user, old, image_tar, through, way):  # noqa: F811
    with two_engines(user, image_tar, through) as (host, _, flags):
        host.start_worker("--pool", "containerd", *flags, *(["--snapshots", "commit"] if way == "commit" else []))
        user.binary = old
        user.worker(ADMIN, "--pool", "overlay2", "--slots", "1", *flags)
        user.binary = BINARY
        check_both_directions(user, EXACT if way == "own" else "file")


@pytest.mark.releases(first="0.4.0")
@pytest.mark.parametrize("store", STORES)
def test_a_snapshot_that_the_release_has_left_on_a_host_is_a_hit_and_can_be_copied(user, old, store):
    with own_host(user, store) as host:
        user.binary = old
        host.start_worker()
        user.binary = BINARY
        parent, child = pipeline()
        assert user.run(parent, child).outcome() == "passed"
        assert [name.endswith(".local") for name in host.images("longshore/cache")] == [True]
        host.worker.terminate()
        host.worker.wait()

        host.start_worker()
        # The snapshot keeps the layers of its base, so it outlives the image.
        base = host.disk.folder / "base.tar"
        host.docker("save", "--output", base, BUSYBOX)
        host.docker("rmi", BUSYBOX)
        host.docker("image", "prune", "--force")
        host.docker("load", "--input", base)
        middle = child | {"name": "middle", "cache": True, "run": f"{CHECK}; touch /middle"}
        ended = user.run(parent, middle, {"from": "middle", "run": f"{CHECK}; cat /middle", "snapshot": "always"})
        assert (ended.outcome(), ended.steps["parent"]["cached"]) == ("passed", True)
        check_saved(user, host, ended.steps["s"]["attempts"][0]["snapshot"])
