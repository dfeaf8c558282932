"""Containers that a worker starts in advance. A sandbox in a new container is the oracle."""

import signal

import pytest
from e2b import Sandbox

from tests.harness import ADMIN, docker, until

from .fleet import containers, out
from .test_faults import restart_worker

LOOK = """set -e; cat /tmp/kept; ulimit -a; grep -E '^(Cap|Seccomp|NoNewPrivs)' /proc/self/status; id; nproc; ls -A /
    cut -d' ' -f2,3 /proc/mounts | sort; grep -c $(hostname) /etc/hosts"""


def container_of_last(fleet):
    return fleet.last_sandbox()["steps"][0]["attempts"][0]["container"]


def is_spare(fleet):
    return fleet.last_container() != fleet.last_sandbox()["steps"][0]["execution"].replace("-", "")


def wait_for_spare(fleet):
    """Returns a running container of the worker that no sandbox has had."""
    runs = [fleet.json("show", run["run"], token=ADMIN)[0] for run in fleet.sandbox_runs()]
    used = {run["steps"][0]["attempts"][0]["container"] for run in runs}
    own = container_of_last(fleet).rsplit(".", 2)[0]

    def spare():
        names = docker("ps", "--format", "{{.Names}}", "--filter", f"name={own}.[0-9a-f]{{32}}").split()
        return next((name for name in names if name not in used), None)

    return until("there is a spare", spare)


def create_in_spare(fleet, template):
    """A spare runs a moment before it is ready, so the first try may get a new container."""

    def attempt():
        wait_for_spare(fleet)
        box = Sandbox.create(template)
        return box if is_spare(fleet) else not box.kill()

    return until("a sandbox has got a spare", attempt)


@pytest.mark.parametrize(
    "flags",
    [pytest.param([], marks=pytest.mark.short), ["--snapshots", "commit"], ["--runtime", "runsc"]],
    ids=["own roots", "commit", "gVisor"],
)
def test_a_sandbox_in_a_spare_is_like_one_in_a_new_container(new_fleet, flags):
    fleet = new_fleet(spares=1).start_worker("w", *flags)
    first = Sandbox.create()
    assert not is_spare(fleet)
    out(first, "echo yes >/tmp/kept")
    template = first.create_snapshot().snapshot_id
    # Only on a root that can be switched does a spare of the image serve the template.
    if flags:
        assert Sandbox.create(template).kill()
    spare = wait_for_spare(fleet)
    box = create_in_spare(fleet, template)
    assert flags or container_of_last(fleet) == spare
    assert out(box, LOOK) == out(first, LOOK)
    assert 'longshore_sandbox_start_seconds_count{container="spare"}' in fleet.api("GET", "/metrics", ADMIN).text
    assert box.kill() and first.kill()


def test_a_killed_worker_keeps_the_sandboxes_in_its_spares_and_removes_the_other_spares(new_fleet):
    fleet = new_fleet(spares=1).start_worker()
    assert Sandbox.create().kill()
    box = create_in_spare(fleet, "base")
    out(box, "echo yes >/tmp/kept")
    unused = wait_for_spare(fleet)
    restart_worker(signal.SIGKILL)(fleet)
    assert out(box, "cat /tmp/kept") == "yes"
    until("the spare is gone", lambda: not containers(unused))
    assert box.kill()


def test_a_spare_that_somebody_has_removed_costs_no_sandbox(new_fleet):
    fleet = new_fleet(spares=1).start_worker()
    assert Sandbox.create().kill()
    docker("rm", "--force", wait_for_spare(fleet))
    box = Sandbox.create()
    assert out(box, "echo works") == "works" and box.kill()
