"""After a power cut, a step sees its parent's files as they were written."""

import json
import os
import shutil
import socket

import pytest

from tests.harness import ADMIN, AS_ROOT, BUSYBOX, TIMEOUT_S, as_root, until

from .disks import NOT_ROOT, loop_disk, own_host
from .holding_proxy import LOAD, HoldingProxy
from .registry import running_registry, small_layer

STORES = ["overlay2", "containerd"]
PARENT = {"name": "parent", "cache": True, "run": "seq 400000 >/numbers"}
CHILD = {"from": "parent", "run": "seq 400000 | cmp - /numbers"}


def steps(user):
    return {it["step"]: it for it in json.loads(user.call("--output", "json", "show", "last")[1])["steps"]}


def prefix_of(worker, host):
    hide_data = f'mount -t tmpfs none {host.disk.path}/data && exec "$@"'
    return {
        "root": [],
        "user": NOT_ROOT,
        "blind": ["unshare", "--mount", "sh", "-c", hide_data, "sh"],
    }[worker]


@pytest.mark.parametrize(
    ("store", "worker"), [("overlay2", "root"), ("overlay2", "user"), ("overlay2", "blind"), ("containerd", "root")]
)
def test_a_reported_snapshot_survives(user, store, worker):
    user.env["LONGSHORE_LEASE"] = "120"  # the host must be back before its worker counts as lost
    with own_host(user, store) as host:
        host.start_worker(prefix=prefix_of(worker, host))
        wait = "if [ $LONGSHORE_ATTEMPT = 1 ]; then echo waiting >&2; mkfifo /never; cat /never; fi; "
        user.ok("submit", user.file(PARENT, CHILD | {"run": wait + CHILD["run"]}))
        until("the child runs", lambda: "waiting" in user.call("logs", "last", "s")[1])
        host.cut_power()

        assert len(host.stacks()) == 1
        host.start_worker(prefix=prefix_of(worker, host))
        user.ok("watch", "last")
        assert len(steps(user)["parent"]["attempts"]) == 1
        lost, _ = steps(user)["s"]["attempts"]
        assert "its host was restarted" in lost["outcome"]["reason"]
        log = user.api("GET", f"/v1/runs/{user.ended('', ADMIN).id}/logs?step=s&attempt=1", ADMIN).text
        gap = "… the worker was lost, so it is not known how much is missing here"
        assert log.splitlines() == ["waiting", gap]


def test_the_step_of_a_parked_container_runs_again(user):
    with own_host(user) as host:
        host.start_worker()
        wait = "if [ $LONGSHORE_ATTEMPT = 1 ]; then mkfifo /never; cat /never; fi; "
        user.ok("submit", user.file(PARENT | {"cache": False}, CHILD | {"run": wait + CHILD["run"]}))
        until("the child runs", lambda: user.call("why", "last", "s")[1].startswith("s  running"))
        host.cut_power()
        host.start_worker()
        user.ok("watch", "last")


@pytest.mark.sampled("store")
@pytest.mark.parametrize("store", STORES)
@pytest.mark.parametrize("moment", ["committed", "committed-and-named", "loaded", "loaded-and-named"])
def test_a_snapshot_that_the_engine_has_just_made_is_whole_or_unused(user, store, moment):
    call = {
        "committed": rb"POST \S*/commit",
        "committed-and-named": rb"DELETE \S*/images/longshore-draft",
        "loaded": LOAD,
        "loaded-and-named": rb"DELETE \S*/images/longshore-draft",
    }[moment]
    with own_host(user, store) as host, HoldingProxy(host, call) as proxy:
        host.start_worker("--snapshots", "commit", engine=f"unix://{proxy.server_address}")
        user.run({"run": "true"})
        parent = PARENT
        if moment.startswith("loaded"):
            user.worker(ADMIN, "--pool", "far", "--slots", "1")
            parent = PARENT | {"pool": "far"}
        user.ok("submit", user.file(parent, CHILD | {"pool": "default"}))
        assert proxy.has_held.wait(TIMEOUT_S)
        until("the Engine has the image", lambda: host.images("longshore/cache") or host.images("longshore-draft"))
        # As a claim of another slot does. The worker then knows after the cut that the parent's command has passed.
        as_root("sync", host.disk.path / "worker/records.log")
        host.cut_power()

        for snapshot in host.images("longshore/cache"):
            host.docker("run", "--rm", "--network", "none", snapshot, "sh", "-c", CHILD["run"])
        host.start_worker()
        user.ok("watch", "last")
        assert host.images("longshore-draft") == []


# With the containerd store, this suite's Engine 26.1 cannot build from a tar (moby#47717).
@pytest.mark.parametrize(("store", "call"), [*((store, "images/create") for store in STORES), ("overlay2", "build")])
def test_an_image_that_the_engine_has_just_pulled_or_built_is_whole_or_unused(user, store, call):
    with (
        own_host(user, store) as host,
        running_registry(user.home) as registry,
        HoldingProxy(host, rf"POST \S*/{call}\?(?!.*fromSrc=-)".encode()) as proxy,
    ):
        host.start_worker(engine=f"unix://{proxy.server_address}")
        user.run({"run": "true"})
        name = image = registry.push("app", "whole")
        if call == "build":
            (user.home / "build").mkdir()
            (user.home / "build/version").write_text("whole")
            (user.home / "build/Dockerfile").write_text(f"FROM {BUSYBOX}\nCOPY version /\n")
            name, image = "longshore/built", {"build": "build"}
        with registry.serving(host.engine):
            user.ok("submit", user.file({"image": image, "run": "echo saw-$(cat /version)"}))
            until("the Engine has the image", lambda: host.images(name))
        host.cut_power()
        with registry.serving(host.engine):
            host.start_worker()
            user.ok("watch", "last")
        assert "saw-whole" in user.ok("logs", "last", "s")


def test_an_image_whose_pull_was_cut_before_it_got_its_name_is_pulled_again(user):
    with (
        own_host(user) as host,
        running_registry(user.home) as registry,
        HoldingProxy(host, rb"POST \S*/images/create\?(?!.*fromSrc=-)") as proxy,
    ):
        host.start_worker(engine=f"unix://{proxy.server_address}")
        user.run({"run": "true"})
        host.wait_for_removals()  # each of them syncs the disk
        names, earlier_names = host.disk.path / "data/docker-3/image/overlay2/repositories.json", user.home / "names"
        as_root("cp", names, earlier_names)
        image = registry.push("app", "whole", [small_layer("second")])
        with registry.serving(host.engine):
            user.ok("submit", user.file({"image": image, "run": "echo saw-$(cat /version /second)"}))
            until("the Engine has the image", lambda: host.images(image))
        host.cut_power(while_off=lambda: as_root("cp", earlier_names, names))
        assert host.sizes("second") == [0]
        with registry.serving(host.engine):
            host.start_worker()
            user.ok("watch", "last")
        assert "saw-whole second" in user.ok("logs", "last", "s")


def end_leases(host):
    """Does what containerd does a day after the cut."""
    [address] = host.run_dir.glob("c*3.sock")
    leases = ["ctr", "--address", address, "--namespace", "moby", "leases"]
    expiring = [line.split()[0] for line in as_root(*leases, "list").splitlines() if "gc.expire" in line]
    as_root(*leases, "delete", "--sync", *expiring)


def assert_refused(ended):
    assert "a power cut has damaged" in ended.text
    assert ended.outcome() == "infra"


@pytest.mark.parametrize(("store", "worker"), [("overlay2", "root"), ("overlay2", "user"), ("containerd", "root")])
def test_no_step_sees_the_layers_of_half_a_pull(user, store, worker):
    upper = [small_layer(name) for name in ("second", "third", "held")]
    with own_host(user, store) as host, running_registry(user.home) as registry:
        host.start_worker(prefix=prefix_of(worker, host))
        user.run({"run": "true"})
        host.wait_for_removals()  # each of them syncs the disk
        step = {"image": registry.push("app", "whole", upper), "run": "echo saw-$(cat /version /second)"}
        sibling = step | {"image": registry.push("sibling", "whole"), "run": "echo saw-$(cat /version)"}
        registry.held_layer = upper[-1]
        with registry.serving(host.engine):
            user.ok("submit", user.file(step))
            until("two layers are registered", lambda: host.sizes("third"))
            host.cut_power()
        assert host.sizes("second") == [0]
        user.ok("cancel", "last")

        # The sibling comes first: the damaged second layer keeps the first one in the Engine.
        with registry.serving(host.engine):
            host.start_worker(prefix=prefix_of(worker, host))
            if store == "containerd":
                assert_refused(user.run(sibling))
                assert "saw-other" in user.run(sibling | {"image": registry.push("other", "other")}).text
                end_leases(host)
            assert "saw-whole" in user.run(sibling).text
            registry.held_layer = None
            assert "saw-whole second" in user.run(step).text


@pytest.mark.sampled("store")
@pytest.mark.parametrize("store", STORES)
@pytest.mark.parametrize("snapshots", ["auto", "commit"])
def test_no_step_sees_the_layers_of_half_a_load(user, store, snapshots):
    # Nothing can hold the Engine between two layers of a load, so the second one takes long to unpack.
    many = "touch /begun; mkdir /many; cd /many; seq 15000 | xargs touch"
    # With a mount the step gets a container of its own, and so a layer of its own.
    slow = {"name": "slow", "from": "parent", "pool": "far"} | with_cache("any", many)
    parent, child = PARENT | {"pool": "far"}, CHILD | {"pool": "default"}
    with own_host(user, store, inodes=100_000) as host:
        host.start_worker("--snapshots", snapshots)
        user.run({"run": "true"})
        user.worker(ADMIN, "--pool", "far", "--slots", "1")
        user.ok("submit", user.file(parent, slow, child | {"from": "slow"}))
        until("the first layer is registered", lambda: host.sizes("begun"))
        host.cut_power()
        # A worker that unpacks the layers itself syncs the disk every second.
        assert snapshots == "auto" or host.sizes("numbers") == [0]
        user.ok("cancel", "last")

        host.start_worker("--snapshots", snapshots)
        # Only `docker load` leaves layers behind that containerd would use again.
        if store == "containerd" and snapshots == "commit":
            assert_refused(user.run(parent, child))
            end_leases(host)
        user.ok("submit", "--watch", user.file(parent, child))


def with_cache(key, run):
    return {"caches": [{"path": "/cache", "key": key}], "run": run}


FILL = "seq 400000 >/cache/numbers"
IS_FULL = "seq 400000 | cmp - /cache/numbers"
IS_FULL_OR_EMPTY = f"test ! -e /cache/numbers || {IS_FULL}"
FILL_AND_WAIT = f"{FILL}; touch /cache/filled; mkfifo /never; cat /never"


@pytest.mark.sampled("store")
@pytest.mark.parametrize("store", STORES)
def test_a_cache_is_dropped_only_if_a_cut_may_have_damaged_it(user, store):
    with own_host(user, store) as host:
        host.start_worker()
        user.ok("submit", "--watch", user.file(with_cache("idle", FILL)))
        host.worker.kill()
        host.worker.wait()
        host.start_worker()
        user.ok("submit", "--watch", user.file(with_cache("idle", IS_FULL)))
        host.worker.terminate()
        host.worker.wait(TIMEOUT_S)

        host.start_worker()
        user.run({"run": "true"})
        user.ok("submit", user.file(with_cache("busy", FILL_AND_WAIT)))
        until("the cache is filled", lambda: host.sizes("filled"))
        host.cut_power()
        assert 0 in host.sizes("numbers")
        user.ok("cancel", "last")

        host.start_worker()
        user.ok("submit", "--watch", user.file(with_cache("busy", f"({IS_FULL_OR_EMPTY}) && {FILL}")))
        for key in ("idle", "busy"):
            user.ok("submit", "--watch", user.file(with_cache(key, IS_FULL)))


def test_a_local_run_drops_a_cache_that_another_state_directory_was_writing(user):
    with own_host(user) as host:
        run = ["run", "--docker", host.engine]
        user.ok(*run, user.file(with_cache("idle", FILL)))
        _, host.worker = user.start("", *run, user.file(with_cache("busy", "echo; " + FILL_AND_WAIT)), token=None)
        until("the cache is filled", lambda: host.sizes("filled"))
        host.cut_power()
        assert 0 in host.sizes("numbers")

        # Caches are those of one Unix user.
        same_user = ["setpriv", f"--reuid={os.getuid()}", f"--regid={os.getgid()}", "--clear-groups"]
        user.prefix = [*AS_ROOT, *host.in_this_boot(), *same_user, "env", f"LONGSHORE_STATE={host.disk.path}/other"]
        user.ok(*run, user.file(with_cache("busy", IS_FULL_OR_EMPTY)))
        user.ok(*run, user.file(with_cache("idle", IS_FULL)))
        assert host.docker("volume", "ls", "--quiet", "--filter", "name=longshore-note") == ""


@pytest.mark.parametrize("engine", ["usual", "without a bridge", "same host name", "same host name and path"])
def test_a_remote_worker_drops_a_damaged_cache(user, engine, tmp_path):
    if engine == "without a bridge":
        dockerd = shutil.which("dockerd") or "/usr/sbin/dockerd"
        (tmp_path / "dockerd").write_text(f'#!/bin/sh\nexec {dockerd} "$@" --bridge=none\n')
        (tmp_path / "dockerd").chmod(0o755)
    with own_host(user, programs=tmp_path) as host:
        assert ("bridge" in host.docker("network", "ls")) == (engine != "without a bridge")
        name = socket.gethostname() if "same host name" in engine else "remote"
        host.start_worker(remote=True, name=name, has_engine=engine != "same host name")
        run = f"if [ $LONGSHORE_ATTEMPT = 1 ]; then {FILL_AND_WAIT}; fi; {IS_FULL_OR_EMPTY}"
        user.ok("submit", user.file(with_cache("busy", run)))
        until("the cache is filled", lambda: host.sizes("filled"))
        sizes = []
        host.cut_power(while_off=lambda: sizes.extend(host.sizes("numbers")))
        assert sizes == [0]
        user.ok("watch", "last")


def test_a_remote_worker_does_not_use_the_layers_of_half_a_pull(user):
    upper = [small_layer(name) for name in ("second", "third", "held")]
    with own_host(user) as host, running_registry(user.home) as registry:
        host.start_worker(remote=True)
        step = {"image": registry.push("app", "whole", upper), "run": "echo saw-$(cat /version /second)"}
        registry.held_layer = upper[-1]
        sizes = []
        with registry.serving(host.engine):
            user.ok("submit", user.file(step))
            until("two layers are registered", lambda: host.sizes("third"))
            user.ok("cancel", "last")
            host.cut_power(while_off=lambda: sizes.extend(host.sizes("second")))
        assert sizes == [0]
        # The sibling shares only the lowest layer. A pull of all layers could fail and release the damaged ones.
        sibling = {"image": registry.push("sibling", "whole"), "run": "echo saw-$(cat /version)"}
        with registry.serving(host.engine):
            assert "saw-whole" in user.run(sibling).text
            registry.held_layer = None
            assert "saw-whole second" in user.run(step).text


def test_a_remote_worker_does_not_finish_a_commit_after_the_cut(user):
    with own_host(user) as host, HoldingProxy(host, rb"POST \S*/commit") as proxy:
        host.start_worker(engine=f"unix://{proxy.server_address}", remote=True)
        user.ok("submit", user.file(PARENT, CHILD))
        assert proxy.has_held.wait(TIMEOUT_S)
        host.cut_power(while_off=lambda: proxy.release(hangs_up=True))
        user.ok("watch", "last")
        assert len(steps(user)["parent"]["attempts"]) == 2


def test_workers_on_two_machines_keep_each_others_caches(user):
    with own_host(user) as host:
        host.start_worker()
        user.ok("submit", "--watch", user.file(with_cache("shared", FILL)))
        until("the cache is idle", lambda: not host.docker("ps", "--quiet", "--filter", "volume=/cache"))
        host.start_worker("--pool", "far", remote=True)
        for pool in ("far", "default"):
            user.ok("submit", "--watch", user.file(with_cache("shared", IS_FULL) | {"pool": pool}))


def test_a_coordinator_keeps_the_layers_outputs_and_logs_that_it_has_confirmed(user):
    user.env["LONGSHORE_TOKEN"] = ADMIN
    layer = os.urandom(100_000)
    with loop_disk("256M", 2000) as disk:
        user.coordinator("--state", disk.path / "state").worker(ADMIN, "--slots", "1")
        user.run({"run": "seq 300000 | tee /numbers", "outputs": ["/numbers"]})
        log = user.ok("logs", "last", "s")
        address = user.api("POST", "/v1/blobs/layers", ADMIN, data=layer).headers["Location"]
        user.processes[0].kill()
        user.processes[0].wait()
        copy = disk.copy()
        user.stop()
        disk.unmount()
        copy.replace(disk.image)
        disk.mount()

        user.coordinator("--state", disk.path / "state")
        assert user.ok("logs", "last", "s") == log
        outputs = user.api("GET", f"/v1/runs/{user.ended('', ADMIN).id}/steps/s/outputs", ADMIN)
        assert b"299999\n300000\n" in outputs.content
        assert user.api("GET", address, ADMIN).content == layer
        # The checker reads the database on this disk.
        user.stop()
