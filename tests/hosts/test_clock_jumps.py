"""The wall clock of a coordinator and its worker jumps. libfaketime changes it for these processes alone."""

import time
from pathlib import Path

import pytest

from tests.harness import ADMIN, BUSYBOX, until

from .bash_image import image_with_bash


class Fleet:
    def __init__(self, user):
        self.user = user
        self.set_clock("+0")
        user.env |= {
            "LONGSHORE_TOKEN": ADMIN,
            "LD_PRELOAD": str(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))),
            "FAKETIME_TIMESTAMP_FILE": str(user.home / "clock"),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "NO_FAKE_STAT": "1",
        }
        user.coordinator()
        user.worker(ADMIN, "--slots", "2")

    def set_clock(self, offset):
        new = self.user.home / "clock.new"
        new.write_text(offset)
        new.replace(self.user.home / "clock")

    def restart_coordinator(self):
        processes = self.user.processes
        processes[0].terminate()
        processes[0].wait()
        self.user.coordinator(listen=self.user.url.removeprefix("http://"))
        processes.insert(0, processes.pop())  # it must stop after the worker


def create_sandbox(user, timeout):
    return user.ok("sandbox", "create", image_with_bash(), "--network", "none", "--timeout", timeout).split()[-1]


def test_a_run_outlives_a_jump_beyond_its_timeouts(user):
    fleet = Fleet(user)
    step = f"{{name: s, image: '{BUSYBOX}', run: 'true', pool: late, queue_timeout: 20m}}"
    (user.home / "p.yaml").write_text(f"name: p\ntimeout: 30m\nsteps: [{step}]\n")
    user.ok("submit", "p.yaml")
    run = user.ended("", ADMIN).id
    fleet.set_clock("+1h")
    assert user.run({"run": "true"}).outcome() == "passed"
    fleet.restart_coordinator()
    user.worker(ADMIN, "--pool", "late", "--slots", "1")
    user.ok("watch", run)
    assert "clock jumped ahead" in user.ok("why", run, "s")


@pytest.mark.parametrize("restarts", [False, True])
def test_runs_have_the_right_date_once_the_clock_is_corrected(user, restarts):
    fleet = Fleet(user)
    fleet.set_clock("+365d")
    ahead = user.run({"run": "true"}).id
    user.ok("submit", user.file({"run": "true", "pool": "none", "queue_timeout": "8s"}))
    waiting = user.ended("", ADMIN).id
    fleet.set_clock("+0")
    if restarts:
        fleet.restart_coordinator()
    new = user.run({"run": "true"}).id
    listed = user.json("ls")
    assert [run["run"] for run in listed] == [new, waiting, ahead]
    assert abs(listed[0]["submitted_at_ms"] / 1000 - time.time()) < 600
    pages = [user.api("GET", "/v1/runs", ADMIN, params={"limit": 1, "before": run}).json() for run in [new, waiting]]
    assert [page["runs"][0]["run"] for page in pages] == [waiting, ahead]
    assert "queue_timeout" in user.refused("watch", waiting)
    user.ok("replay")


@pytest.mark.parametrize("offset", ["+1h", "-1h"])
def test_a_sandbox_keeps_its_remaining_time(user, offset):
    fleet = Fleet(user)
    lasting = create_sandbox(user, "30m")
    brief = create_sandbox(user, "3s")
    fleet.set_clock(offset)
    user.ok("sandbox", "exec", lasting, "--", "true")
    until("the brief sandbox has ended", lambda: brief not in user.ok("sandbox", "ls"))
    fleet.restart_coordinator()
    user.ok("sandbox", "exec", lasting, "--", "true")
    user.ok("sandbox", "rm", lasting)
