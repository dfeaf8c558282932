"""A disk without free bytes or inodes fails no step, and keeps no coordinator from cleaning up."""

import os
import shutil

import pytest

from tests.harness import ADMIN, until

from .disks import loop_disk, own_host


def test_snapshots_are_evicted_when_inodes_run_low(user):
    with own_host(user, inodes=20_000) as host:
        host.start_worker()
        many_files = "mkdir /many; cd /many; seq 3000 | xargs touch"
        user.run({"name": "parent", "cache": True, "run": many_files}, {"from": "parent", "run": "true"})
        assert host.stacks()
        host.wait_for_removals()
        host.disk.fill("inodes", leave=1000)
        until("the snapshot is evicted", lambda: os.statvfs(host.disk.path).f_ffree > 3500)
        assert host.stacks() == []
        assert user.run({"run": many_files}).outcome() == "passed"

        host.wait_for_removals()
        host.disk.fill("inodes", leave=200)
        until("the worker takes no steps", lambda: "full" in user.ok("workers"))


FILL = {"inodes": "seq 6000 | xargs touch", "bytes": "head -c 100000000 /dev/zero >zeros"}


@pytest.mark.parametrize("mode", ["supervised", "direct"])
def test_a_step_that_fails_on_a_full_disk_is_retried(user, mode):
    with own_host(user, inodes=5000) as host:
        # The worker's own files are on another disk, so only the command meets the full one.
        user.worker(ADMIN, "--docker", host.engine, "--slots", "1", *(["--direct"] if mode == "direct" else []))
        with (host.disk.path / "others").open("w") as others:
            os.posix_fallocate(others.fileno(), 0, shutil.disk_usage(host.disk.path).free - 80_000_000)
        for command in FILL.values():
            run = user.run({"run": f"[ $LONGSHORE_ATTEMPT != 1 ] || {command}"})
            assert run.outcome() == "passed"
            assert "no free bytes or inodes" in run.steps["s"]["attempts"][0]["outcome"]["reason"]
        assert user.run({"run": "echo No space left on device; false"}).outcome() == "failed"


def test_a_step_that_fills_the_disk_and_cleans_up_is_retried(user):
    with own_host(user) as host:
        user.worker(ADMIN, "--docker", host.engine, "--slots", "1")
        with (host.disk.path / "others").open("w") as others:
            os.posix_fallocate(others.fileno(), 0, shutil.disk_usage(host.disk.path).free - 80_000_000)
        # The disk is full for a fraction of the usual interval between checks.
        command = f"{FILL['bytes']} || {{ usleep 25000; rm zeros; exit 1; }}"
        for _ in range(5):
            run = user.run({"run": f"[ $LONGSHORE_ATTEMPT != 1 ] || {command}"})
            assert "no free bytes or inodes" in run.steps["s"]["attempts"][0]["outcome"].get("reason", "")


def test_a_step_that_takes_nearly_all_inodes_is_ended(user):
    with own_host(user, inodes=60_000) as host:
        user.worker(ADMIN, "--docker", host.engine, "--slots", "1")
        fill = "seq $(($(stat -f -c %d /) - 600)) | xargs touch; mkfifo /never; cat /never"
        run = user.run({"run": f"if [ $LONGSHORE_ATTEMPT = 1 ]; then {fill}; fi", "timeout": "240s"})
        assert run.outcome() == "passed"
        assert "nearly filled" in run.steps["s"]["attempts"][0]["outcome"]["reason"]


@pytest.fixture
def disk(user):
    user.env["LONGSHORE_TOKEN"] = ADMIN
    with loop_disk("128M", 1000) as disk:
        yield disk
        user.stop()


LARGE_OUTPUT = {"run": "head -c 8000000 /dev/urandom >/random", "outputs": ["/random"]}


def runs(user):
    return user.api("GET", "/v1/runs", ADMIN).json()["runs"]


@pytest.mark.parametrize("what", ["bytes", "inodes"])
def test_a_coordinator_starts_on_a_full_disk_and_makes_room(user, disk, what):
    user.coordinator("--state", disk.path / "state").worker(ADMIN, "--slots", "1")
    for _ in range(3):
        user.run(LARGE_OUTPUT)
    user.stop()
    disk.fill(what)

    user.coordinator("--state", disk.path / "state", "--keep-bytes", "1MiB")
    until("the old runs are deleted", lambda: len(runs(user)) == 1)
    user.ok("gc")
    user.worker(ADMIN, "--slots", "1")
    assert user.run(LARGE_OUTPUT).outcome() == "passed"


def test_a_full_coordinator_says_so_and_goes_on_when_it_has_room(user, disk):
    user.coordinator("--state", disk.path / "state")
    user.ok("submit", user.file({"run": "seq 1000"}))
    disk.fill("bytes")
    until("runs are refused", lambda: "disk is full" in user.api("POST", "/v1/runs", ADMIN, json={}).text)
    refused = user.api("POST", "/v1/runs", ADMIN, json={})
    assert refused.status_code == refused.json()["status"] == 503
    user.worker(ADMIN, "--slots", "1")
    until("gc works", lambda: user.call("gc")[0] == 0)
    assert "longshore_leader 0" in user.api("GET", "/metrics", ADMIN).text

    disk.free()
    user.ok("watch", "last")
    assert "longshore_leader 1" in user.api("GET", "/metrics", ADMIN).text
    assert len(list((disk.path / "state/reserve").iterdir())) == 32


def test_up_starts_on_a_full_disk(user, disk):
    user.env["LONGSHORE_STATE"] = str(disk.path / "state")
    for _ in range(2):
        user.start("http://", "up", "--listen", "127.0.0.1:0", "--slots", "1", token=ADMIN)
        user.stop()
        disk.fill("bytes")
    user.ok("gc")


def test_without_a_reserve_the_message_names_the_full_disk(user, disk):
    user.coordinator("--state", disk.path / "state").stop()
    shutil.rmtree(disk.path / "state/reserve", ignore_errors=True)
    disk.fill("bytes")
    assert "disk is full" in user.refused("coordinator", "--listen", "127.0.0.1:0", "--state", disk.path / "state")
