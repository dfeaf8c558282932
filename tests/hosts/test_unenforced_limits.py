"""An Engine that lacks cgroup controllers accepts limits, and drops them with only a warning."""

import json
import shutil

import pytest

from tests.harness import ADMIN, BUSYBOX, TIMEOUT_S, Longshore, services

from .bash_image import image_with_bash
from .disks import own_host

# Starts dockerd where it sees none of the cgroups in the file `hidden`. Cgroup v1 has a mount for each controller, and
# v2 a list of them. The test's disk is shared with the new namespace, because containerd needs the mounts of dockerd.
DOCKERD = """#!/bin/sh
for word; do
    if [ "$flag" = --data-root ]; then mount --make-shared "$(findmnt -no TARGET -T "$(dirname "$word")")"; fi
    flag=$word
done
exec unshare --mount --propagation unchanged sh -ec '
    mount --make-rprivate /sys
    if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
        tr " " "\\n" </sys/fs/cgroup/cgroup.controllers | grep -vxFf {folder}/hidden >{folder}/controllers
        mount --bind {folder}/controllers /sys/fs/cgroup/cgroup.controllers
    else
        for name in $(cat {folder}/hidden); do umount /sys/fs/cgroup/$name; done
    fi
    exec {dockerd} "$@"' sh "$@"
"""
LIMITS = {"memory": "32MiB", "cpus": 0.5, "pids": 50}


@pytest.fixture(scope="module")
def host(tmp_path_factory):
    user = Longshore(tmp_path_factory.mktemp("host"))
    (user.home / "hidden").write_text("memory\ncpu\npids\n")
    dockerd = user.home / "dockerd"
    dockerd.write_text(DOCKERD.format(folder=user.home, dockerd=shutil.which("dockerd") or "/usr/sbin/dockerd"))
    dockerd.chmod(0o755)
    with own_host(user, programs=user.home) as own:
        info = json.loads(own.docker("info", "--format", "{{json .}}"))
        assert (info["MemoryLimit"], info["CpuCfsQuota"], info["PidsLimit"]) == (False, False, False)
        own.start_worker(slots=2)
        yield own


def test_only_steps_and_services_with_a_limit_are_refused(host):
    steps = [{"name": name, "resources": {name: value}, "run": "true"} for name, value in LIMITS.items()]
    service = {"name": "db", "image": BUSYBOX, "command": ["sleep", "9999"], "resources": {"memory": "32MiB"}}
    steps += [{"name": "served", "services": [service], "run": "true"}]
    steps += [{"name": "free", "run": "true"}, {"name": "all-cpus", "resources": {"cpus": 512}, "run": "true"}]
    run = host.user.run(*steps)
    assert (run.outcome("free"), run.outcome("all-cpus")) == ("passed", "passed")
    for name, value in LIMITS.items():
        assert run.outcome(name) == "infra"
        assert f"has `{name}: {value}`, and the Engine cannot enforce `{name}`" in run.steps[name]["outcome"]["reason"]
    assert "the service `db` has `memory: 32MiB`" in run.steps["served"]["outcome"]["reason"]


def test_a_sandbox_is_refused(host):
    said = host.user.refused("sandbox", "create", image_with_bash(host.engine), "--network", "none")
    assert "cannot enforce `memory`" in said


@pytest.mark.parametrize("flag", ["--default-limits", "--max-limits"])
def test_a_worker_does_not_start_with_a_limit_for_all_steps(host, flag):
    flags = ["--docker", host.engine, "--state", host.user.home / "other", flag, "pids=100"]
    assert f"{flag} has `pids: 100`, and the Engine cannot enforce" in host.user.refused("worker", *flags)


def test_doctor_names_each_limit(host):
    def checks(engine):
        lines = host.user.call("--output", "json", "doctor", "--docker", engine)[1].splitlines()
        return [json.loads(line) for line in lines if '"name":"limits"' in line]

    found = checks(host.engine)
    assert [it["found"].split("`")[1] for it in found] == list(LIMITS)
    assert all(it["state"] == "warning" and it["mend"] for it in found)
    assert [it["state"] for it in checks(services.engine())] == ["ok"]


def test_the_fleet_tries_another_host(host):
    # The host that cannot enforce the limit has more free slots, so it gets the first attempt.
    able = host.user.worker(ADMIN, "--slots", 1)
    hold = {"resources": {"memory": "32MiB"}, "run": "dd if=/dev/zero of=/dev/null bs=100M count=1"}
    run = host.user.run(hold)
    able.terminate()
    able.wait(TIMEOUT_S)
    refused, killed = (attempt["outcome"] for attempt in run.steps["s"]["attempts"])
    assert "cannot enforce" in refused["reason"]
    assert killed["kind"] == "oom_killed"


def test_a_worker_stops_when_its_engine_comes_back_with_fewer_limits(host):
    def restart_engine(hidden):
        (host.user.home / "hidden").write_text(hidden)
        host.services("kill", "docker-3")
        host.services("start", "docker-3")

    host.worker.terminate()
    host.worker.wait(TIMEOUT_S)
    restart_engine("pids\n")
    host.start_worker()
    assert host.user.run({"resources": {"memory": "32MiB"}, "run": "true"}).outcome() == "passed"
    restart_engine("pids\nmemory\n")
    assert host.worker.wait(TIMEOUT_S) != 0
    log = host.user.home / f"{host.user.processes.index(host.worker)}.log"
    assert "since this worker started, the Engine cannot enforce `memory`" in log.read_text()
