"""A snapshot that is interrupted at any point gives no wrong file, damages no other image, and leaves nothing."""

import json
import re
import shutil
import uuid
from functools import partial
from pathlib import Path

import pytest

from tests.harness import ADMIN, BINARY, BUSYBOX, TIMEOUT_S, as_root, until
from tests.harness.engines import in_store

from .disks import NOT_ROOT, own_host
from .holding_proxy import HoldingProxy, StallingProxy
from .holding_tracer import held_at

STORES = ["overlay2", "containerd"]
CHECK = "seq 400000 | cmp - /numbers; [ ! -e /bin/yes ]"
NUMBERS_BYTES = 2_688_895

# The Engine has executed the call, and the worker has not got its answer.
POINTS = {
    "container started": rb"POST \S*/containers/\S*\.[0-9a-f]{32}\.\d+/start",
    "kept, and not named": rb"POST \S*/tag\?\S*longshore-base",
    "half unpacked": rb"GET ",  # a call to the coordinator
}

# The mounter has made this system call, for the first or the second time.
CALLS = {
    "half switched": ("move_mount", 2),
    "half resolved": ("pwrite64", 2),
    "half frozen": ("linkat", 1),
    "left, and not synced": ("pivot_root", 2),
    "synced, and not kept": ("syncfs", 1),
    "named, and the name not synced": ("fsync", 1),
}


def pipeline(more="", **keys):
    parent = {"name": "parent", "cache": True, "run": f"seq 400000 >/numbers; rm /bin/yes; {more} # {uuid.uuid4()}"}
    return [parent | keys, {"from": "parent", "pool": "default", "run": CHECK}]


def parents_attempts(user):
    return json.loads(user.ok("--output", "json", "show", "last"))["steps"][0]["attempts"]


def run_with_docker(host, image, script):
    host.docker("run", "--rm", "--network", "none", image, "sh", "-ec", script)


def check_saved(user, host, *images):
    """Stops the fleet. The images must be whole after `docker save` and `load`."""
    user.stop()
    saved = host.disk.folder / "saved.tar"
    host.docker("save", "--output", saved, *images)
    host.remove_stacks()
    host.docker("rmi", *{*images, *host.images("longshore/cache")})
    until("the layers are gone", lambda: host.sizes("numbers") == [])
    host.docker("load", "--input", saved)
    for image in images:
        run_with_docker(host, image, CHECK)


def check_host(user, host):
    """Stops the fleet. All snapshots must be whole, and nothing else may be left."""
    user.stop()
    assert host.containers() == []
    assert host.images("longshore-draft") == host.stored("holders") == []
    layers = host.stored("layers")
    assert 0 < len(layers) == len(host.stacks())
    in_store("for it in layers/*/fs; do seq 400000 | cmp - $it/numbers; [ -c $it/usr/bin/yes ]; done", host.docker)
    in_store("for it in layers names bases holders; do [ $(stat -c %a.%u $it) = 700.0 ]; done", host.docker)
    for pid in ("self", (host.run_dir / "docker-3.pid").read_text().strip()):
        assert "upperdir=next" not in Path(f"/proc/{pid}/mountinfo").read_text()
    assert "longshore-layers" not in Path("/proc/self/mountinfo").read_text()
    # A transfer that has failed is repeated with ordinary layers.
    for image in host.images("longshore/cache"):
        run_with_docker(host, image, CHECK)
        host.docker("rmi", image)
    host.remove_stacks()
    run_with_docker(host, BUSYBOX, "[ ! -e /numbers ]; [ -e /bin/yes ]")
    host.docker("save", "--output", host.disk.folder / "saved.tar", BUSYBOX)
    assert host.sizes("numbers") == []


def cause(fault, host):
    if fault == "worker":
        host.worker.kill()
        host.worker.wait()
    elif fault == "engine":
        host.services("kill", "docker-3")
    elif fault == "power":
        as_root("sync", host.disk.path / "worker/records.log")
        host.cut_power()
    elif fault == "disk":
        host.disk.fill("bytes")
    else:
        host.docker("system", "prune", "--force")
        # Those of a step's container and of the store's own helper are in use. Since Engine 23 this needs a filter.
        named = ["--filter", "all=true"] if host.store == "containerd" else []
        host.docker("volume", "prune", "--force", *named)


@pytest.mark.sampled("store")
@pytest.mark.parametrize("store", STORES)
@pytest.mark.parametrize("fault", ["worker", "engine", "power", "prune"])
@pytest.mark.parametrize("layer", ["own", "received"])
def test_a_fault_at_each_point(user, store, fault, layer):
    keys = {"pool": "sender"} if layer == "received" else {}
    with own_host(user, store) as host, HoldingProxy(host, b"never") as engine, StallingProxy(user, b"never") as blobs:
        start = partial(host.start_worker, "--coordinator", blobs.url, engine=f"unix://{engine.server_address}")
        start()
        user.worker(ADMIN, "--pool", "sender")
        for point, call in POINTS.items():
            if (layer, point) in [("received", "container started"), ("own", "half unpacked")]:
                continue
            print(point)
            # After this run the worker has started its helpers.
            assert user.run(*pipeline(**keys)).outcome() == "passed"
            if point == "kept, and not named":
                # The worker tags only an image that lacks the tag.
                host.docker("rmi", *host.images("longshore-base"))
            proxy = blobs if point == "half unpacked" else engine
            proxy.hold(call)
            user.ok("submit", user.file(*pipeline(**keys)))
            assert proxy.has_held.wait(TIMEOUT_S)
            if proxy is blobs:
                until("a file is half written", lambda: any(0 < it < NUMBERS_BYTES for it in host.sizes("numbers")))
            cause(fault, host)
            if fault == "engine":
                host.services("start", "docker-3")
            proxy.release()
            if fault in ("worker", "power"):
                start()
            user.ok("watch", "last")
            if fault == "worker":
                assert len(parents_attempts(user)) == 1
        check_host(user, host)


@pytest.mark.sampled("store")
@pytest.mark.parametrize("store", STORES)
@pytest.mark.parametrize("fault", ["worker", "engine", "power", "disk", "prune"])
def test_a_fault_at_each_point_in_the_mounter(user, store, fault):
    with own_host(user, store) as host:
        start = partial(host.start_worker, prefix=NOT_ROOT)
        start()
        assert user.run(*pipeline()).outcome() == "passed"
        for point, call in CALLS.items():
            print(point)
            parent, child = pipeline("mv /home /renamed" if point == "half resolved" else "")
            with held_at(host, *call, partial(user.ok, "submit", user.file(parent, child))):
                logged = host.worker.log.stat().st_size
                cause(fault, host)
            if fault == "disk":
                until("the worker has met the full disk, or is done", partial(has_reacted, host.worker.log, logged))
                host.disk.free()
            elif fault == "engine":
                host.services("start", "docker-3")
            elif fault in ("worker", "power"):
                start()
            user.ok("watch", "last")
        check_host(user, host)


def test_files_that_the_disk_has_failed_to_write_become_no_layer(user):
    with own_host(user) as host:
        host.start_worker(prefix=NOT_ROOT)
        assert user.run(*pipeline()).outcome() == "passed"
        with held_at(host, "syncfs", 1, partial(user.ok, "submit", user.file(*pipeline())), error="EIO"):
            pass
        user.ok("watch", "last")
        # The next sync succeeds, although the files are still not on the disk.
        assert len(parents_attempts(user)) == 2
        assert len(host.stacks()) == 2
        check_host(user, host)


def has_reacted(log, offset):
    return re.search(r"(?i)no space|finished", log.read_text()[offset:])


def test_a_user_who_is_not_root_deletes_all_layers_with_gc(user):
    with own_host(user) as host:
        home = host.disk.path / "user"
        home.mkdir()
        home.chmod(0o777)
        shutil.copy(user.home / user.file(*pipeline()), home)
        variables = [f"HOME={home}", f"DOCKER_HOST={host.engine}", f"LONGSHORE_STATE={home}/state"]
        longshore = partial(as_root, *NOT_ROOT, "env", "-iC", home, *variables, shutil.copy(BINARY, host.disk.folder))
        longshore("run", "p.json")
        assert host.sizes("numbers") == [NUMBERS_BYTES]
        longshore("gc", "--keep", "0s", "--keep-bytes", "1KiB")
        assert host.stored("layers") == host.stored("holders") == host.images("longshore-base") == []


@pytest.mark.sampled("store")
@pytest.mark.parametrize("store", STORES)
def test_two_workers_share_an_engine_and_one_is_not_root(user, store):
    with own_host(user, store) as host:
        host.start_worker("--pool", "user", prefix=NOT_ROOT)
        user.worker(ADMIN, "--docker", host.engine, "--pool", "root", "--slots", "2")
        steps = []
        for number, (maker, reader) in enumerate([("user", "root"), ("root", "user")] * 2):
            parent, child = pipeline(name=f"parent-{number}", pool=maker)
            steps += [parent, child | {"name": f"child-{number}", "from": parent["name"], "pool": reader}]
        user.ok("submit", "--watch", user.file(*steps))
        assert (len(host.stacks()), host.images("longshore/cache")) == (4, [])
        check_host(user, host)


@pytest.mark.sampled("store")
@pytest.mark.parametrize("store", STORES)
def test_a_person_gets_an_ordinary_image(user, store):
    with own_host(user, store) as host:
        host.start_worker()
        parent, child = pipeline()
        above = user.run(parent, child | {"snapshot": "always"}).steps["s"]["attempts"][0]["snapshot"]
        assert (len(host.stacks()), host.images("longshore/cache")) == (1, [])
        cached = user.run(parent | {"snapshot": "always"}, child).steps["parent"]["attempts"][0]["snapshot"]
        check_saved(user, host, above, cached)


@pytest.mark.sampled("store")
@pytest.mark.parametrize("store", STORES)
def test_a_host_that_commits_gets_ordinary_layers(user, store):
    with own_host(user, store) as host:
        host.start_worker("--snapshots", "commit")
        user.worker(ADMIN, "--pool", "sender")
        assert user.run(*pipeline(pool="sender")).outcome() == "passed"
        assert host.images("longshore/cache") == [it["snapshot"] for it in parents_attempts(user)]


@pytest.mark.sampled("store")
@pytest.mark.parametrize("store", STORES)
def test_a_person_gets_an_ordinary_image_above_a_received_layer(user, store):
    with own_host(user, store) as host:
        host.start_worker()
        user.worker(ADMIN, "--pool", "sender")
        parent, child = pipeline(pool="sender")
        above = user.run(parent, child | {"snapshot": "always"}).steps["s"]["attempts"][0]["snapshot"]
        assert (len(host.stacks()), host.images("longshore/cache")) == (1, [])
        check_saved(user, host, above)


def test_holes_that_would_fill_the_disk_are_not_copied(user):
    with own_host(user) as host:
        host.start_worker("--pool", "layers")
        user.worker(ADMIN, "--docker", host.engine, "--snapshots", "commit")
        parent, child = pipeline(pool="layers", run="truncate -s 1G /holes")
        user.ok("submit", user.file(parent, child | {"run": "true"}))
        until("the copy is refused", lambda: "sparse files are written in full" in user.call("why", "last", "s")[1])


def test_snapshots_go_with_their_image_and_a_tag_goes_with_the_store(user):
    with own_host(user) as host:
        host.start_worker()
        container = host.docker("create", BUSYBOX, "true").strip()
        image = host.docker("commit", container, "other:1").strip()
        assert user.run(*pipeline(image="other:1")).outcome() == "passed"
        host.wait_for_removals()
        host.docker("rmi", "--force", image)
        until("the layer is gone", lambda: host.sizes("numbers") == [])

        assert user.run(*pipeline()).outcome() == "passed"
        host.worker.terminate()
        host.worker.wait()
        assert host.images("longshore-base")
        host.docker("volume", "rm", "longshore-layers")
        host.start_worker()
        until("the image has lost its tag", lambda: host.images("longshore-base") == [])


@pytest.mark.sampled("store")
@pytest.mark.parametrize("store", STORES)
def test_an_image_without_a_name_outlasts_a_prune_and_the_layers_on_it(user, store):
    with own_host(user, store) as host:
        host.start_worker()
        container = host.docker("create", BUSYBOX, "true").strip()
        image = host.docker("commit", container).strip()
        steps = pipeline(image=image)
        assert user.run(*steps).outcome() == "passed"
        host.wait_for_removals()
        host.docker("system", "prune", "--force")
        assert user.run(*steps).outcome() == "passed"
        assert host.sizes("numbers") == [NUMBERS_BYTES]

        host.worker.terminate()
        host.worker.wait()
        host.docker("volume", "rm", "longshore-layers")
        host.start_worker()
        until("the image has lost its tag", lambda: host.images("longshore-base") == [])
        assert host.docker("inspect", "--format", "{{.RepoTags}}", image).strip() == "[]"


def test_a_worker_that_is_not_root_starts_on_a_full_disk_and_lists_its_layers_when_there_is_room(user):
    with own_host(user) as host:
        home = host.disk.folder / "home"
        home.mkdir()
        home.chmod(0o777)
        start = partial(host.start_worker, prefix=NOT_ROOT, state=home / "worker")
        start()
        steps = pipeline()
        assert user.run(*steps).outcome() == "passed"
        host.worker.terminate()
        host.worker.wait()
        # The store starts this file over now and then, so only a listing finds all snapshots.
        as_root("find", host.disk.path / "data", "-path", "*/longshore-layers/_data/changes", "-delete")
        host.disk.fill("bytes")
        start()
        until("the worker has started without them", lambda: listed_snapshots(user) == 0)
        host.disk.free()
        until("the worker lists them", lambda: listed_snapshots(user) == 1)
        assert user.run(*steps).outcome() == "passed"
        # A worker that had taken the full disk for a lack of supervisors would have made an ordinary copy.
        assert len(host.stored("layers")) == 1


def listed_snapshots(user):
    return sum(worker["snapshots"] for worker in user.json("workers"))
