"""Mounts behind `longshore docker` must give both sides what they get from an Engine."""

import io
import os
import random
import statistics
import subprocess
import tarfile
import time
from pathlib import Path

import pytest
from docker import DockerClient

from tests.harness import ADMIN, BUSYBOX, SCALE, SEED, TIMEOUT_S, services

from .test_like_an_engine import compare, lines_of
from .trees import LIST, changes, described, in_ascii

ROLES = ["rw", "rw", "ro"]


def test_the_program_sees_the_same_files(fleet, tmp_path_factory):
    calls = lines_of("mount_calls.txt")

    def results_on(host):
        for call in calls:
            how = {"cwd": tmp_path_factory.mktemp("mounts"), "env": fleet.env | {"I": BUSYBOX, "DOCKER_HOST": host}}
            script = f"code() {{ \"$@\" &>/dev/null; echo $?; }}; trap 'docker rm -fv box &>/dev/null' EXIT; {call}"
            done = subprocess.run(["bash", "-c", script], capture_output=True, timeout=TIMEOUT_S, check=False, **how)
            assert done.stdout, (call, done.stderr)
            yield done.returncode, done.stdout, done.stderr

    compare(calls, results_on, fleet)


class World:
    """One directory with three containers, of which the last mounts it read-only."""

    def __init__(self, host, directory):
        self.client, self.directory = DockerClient(host, timeout=TIMEOUT_S), directory
        directory.mkdir()
        self.boxes = [
            self.client.containers.run(BUSYBOX, "sleep 3600", detach=True, **self.mounting(role)) for role in ROLES
        ]

    def mounting(self, role):
        return {"volumes": [f"{self.directory}:/shared:{role}"], "working_dir": "/shared", "network_mode": "none"}

    def play(self, event, number, own_script, script):
        """The client changes files, and then a container does. Returns what that container and the client see."""
        subprocess.run(["sh"], input=os.fsencode(own_script), cwd=self.directory, check=False)
        command, box = ["sh", "-c", in_ascii(f"{LIST}\n{script}{LIST}")], self.boxes[number]
        if event == "run":
            box = self.client.containers.run(BUSYBOX, command, detach=True, **self.mounting(ROLES[number]))
            box.wait()
            seen = box.logs(stderr=False)
            box.remove()
        elif event == "copy":
            with tarfile.open(fileobj=io.BytesIO(b"".join(box.get_archive("/shared")[0]))) as tar:
                seen = sorted((entry.name, entry.type, entry.size, entry.mode & 0o7777) for entry in tar)
        else:
            if event == "restart":
                box.restart(timeout=0)
            seen = box.exec_run(command, stderr=False).output
        return seen, described(self.directory)


@pytest.mark.parametrize("rounds", [pytest.param(12, marks=pytest.mark.short), 40 * SCALE])
def test_random_changes_on_both_sides_give_the_same_files(fleet, rounds):
    draw = random.Random(SEED + rounds)
    fleet.worker(ADMIN)
    theirs = World(services.engine(), fleet.home / "theirs")
    try:
        ours = World(fleet.serve("--reserve", "128MiB"), fleet.home / "ours")
        log = fleet.home / f"{len(fleet.processes) - 1}.log"
        for _ in range(rounds):
            event = draw.choices(["exec", "run", "restart", "copy"], [12, 1, 1, 1])[0]
            step = event, draw.randrange(len(ROLES)), changes(draw, draw.randrange(8)), changes(draw, draw.randrange(8))
            assert ours.play(*step) == theirs.play(*step), step
        assert "WARN" not in log.read_text()
    finally:
        for box in theirs.boxes:
            box.remove(force=True)


def test_changes_outlast_a_restart_of_the_fleet(fleet):
    worker = fleet.worker(ADMIN, state="w")
    shared = fleet.write("shared", {"old": "old"})
    client = DockerClient(fleet.serve(), timeout=TIMEOUT_S)
    box = client.containers.run(BUSYBOX, "sleep 600", detach=True, volumes=[f"{shared}:/shared"])
    script = "mkfifo /pipe; cd /shared; mv old new; echo up; cat /pipe >answer"
    output = box.exec_run(["sh", "-c", script], stream=True).output
    assert next(output) == b"up\n"
    fleet.kill_coordinator()
    worker.kill()
    worker.wait()
    (shared / "question").write_text("42")
    fleet.worker(ADMIN, state="w")
    assert box.exec_run(["sh", "-c", "cat /shared/question >/pipe"]).exit_code == 0
    assert list(output) == []
    assert {path.name: path.read_text() for path in shared.iterdir()} == {
        "new": "old",
        "question": "42",
        "answer": "42",
    }


def test_a_command_in_a_large_repository_copies_only_what_has_changed(fleet):
    fleet.worker(ADMIN)
    files = {f"{n // 1000}/{n // 10}/{n}.py": f"{n:99}\n" * 20 for n in range(50_000)}
    repository = fleet.write("repository", files)
    client = DockerClient(fleet.serve(), timeout=TIMEOUT_S)

    def used(box):
        """The processor seconds of `longshore docker` and of the container, and the bytes that the former wrote."""
        own = Path(f"/proc/{fleet.engine.pid}")
        lines = [(own / "stat").read_bytes(), box.exec_run("cat /proc/1/stat").output]
        seconds = [sum(map(int, line.split()[13:17])) / os.sysconf("SC_CLK_TCK") for line in lines]
        return *seconds, int((own / "io").read_text().split("wchar: ")[1].split()[0])

    def measure(what, box, script):
        """Returns the bytes for one command. One call of `used` counts as the tenth command."""
        before, seconds = used(box), []
        for _ in range(9):
            began = time.monotonic()
            assert box.exec_run(["sh", "-c", script]).exit_code == 0
            seconds.append(time.monotonic() - began)
        here, there, size = ((end - start) / 10 for start, end in zip(before, used(box), strict=True))
        print(f"{what}: {statistics.median(seconds):.2f} s; CPU {here:.2f} s here, {there:.2f} s there; {size} bytes")
        return size

    measure("no mount", client.containers.run(BUSYBOX, "sleep 600", detach=True), "true")
    how = {"detach": True, "volumes": [f"{repository}:/repository"], "working_dir": "/repository"}
    began = time.monotonic()
    box = client.containers.run(BUSYBOX, "sleep 3600", **how)
    print(f"start: {time.monotonic() - began:.1f} s; CPU here, CPU there and bytes so far: {used(box)}")
    assert measure("no change", box, "true") < 100_000
    assert measure("one change", box, "echo >>0/0/0.py; rm -f 0/1/10.py") < 100_000
    assert box.exec_run("sh -c 'find . -type f | wc -l'").output == b"49999\n"
    assert (repository / "0/0/0.py").read_text() == files["0/0/0.py"] + "\n" * 9
    assert not (repository / "0/1/10.py").exists()
