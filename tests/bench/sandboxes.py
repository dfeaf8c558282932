"""Uses sandboxes by E2B's SDK, or containers by Docker's, and prints figures.

sandboxes.py ours|docker work IMAGE DIRECTORY   ms: a command (twice), two kinds of start, a fork, a file in and out
sandboxes.py ours|docker idle IMAGE COUNT       MiB for each idle one; ms of a command beside them, and alone
sandboxes.py docker instance IMAGE              ms of a container as SWE-bench uses it; only this has a network
sandboxes.py rex - IMAGE                        ms of a command by SWE-ReX
"""

import asyncio
import io
import os
import statistics
import sys
import tarfile
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import docker
from e2b import Sandbox

# The shell in which E2B's SDK runs each command.
SHELL = ["/bin/bash", "-l", "-c"]
COMMANDS, ROUNDS, STARTS, FORKS, FILE_BYTES = 50, 11, 5, 8, 100_000_000

# The pause between measurements. A real agent waits at least this long for its model. Background work, such as removing
# a sandbox or starting one in advance, has finished by then.
REST_S = 1

engine = docker.from_env()


class Ours:
    """Each method returns once the first output has come."""

    def start(self, image):
        return self.greeted(Sandbox.create(image, timeout=3600, allow_internet_access=False))

    def greeted(self, box):
        self.run(box, "echo hello")
        return box

    def run(self, box, command):
        return box.commands.run(command).stdout

    def save(self, box):
        return box.create_snapshot().snapshot_id

    def fork(self, box):
        with ThreadPoolExecutor(FORKS) as pool:
            return list(pool.map(self.greeted, box.fork(count=FORKS)))

    def put(self, box, file):
        with file.open("rb") as source:
            box.files.write("/tmp/large", source)

    def get(self, box, file):
        with file.open("wb") as target:
            target.writelines(box.files.read("/tmp/large", format="stream"))

    def remove(self, box):
        box.kill()


class Docker:
    def start(self, image):
        command = [*SHELL, "echo hello; exec sleep 3600"]
        container = engine.containers.run(image, command, detach=True, network_mode="none", mem_limit="512m")
        output = container.logs(stream=True)
        next(output)
        output.close()
        return container

    def run(self, container, command):
        return container.exec_run([*SHELL, command]).output.decode()

    def save(self, container):
        return container.commit().id

    def fork(self, container):
        with ThreadPoolExecutor(FORKS) as pool:
            return list(pool.map(self.start, [self.save(container)] * FORKS))

    def put(self, container, file):
        with file.with_suffix(".tar").open("rb") as source:
            container.put_archive("/tmp", source)

    def get(self, container, file):
        with file.open("wb") as target:
            target.writelines(container.get_archive("/tmp/large")[0])

    def remove(self, container):
        container.remove(force=True)


def timed(work, *args):
    """Calls `work`, and returns its duration in ms and its result."""
    began = time.perf_counter()
    result = work(*args)
    return (time.perf_counter() - began) * 1000, result


def command_ms(side, box):
    runs = [timed(side.run, box, "echo hello") for _ in range(COMMANDS)]
    assert {output for _, output in runs} == {"hello\n"}
    return statistics.median(ms for ms, _ in runs)


def start_ms(side, names):
    def once(name):
        time.sleep(REST_S)
        ms, box = timed(side.start, name)
        time.sleep(REST_S)
        side.remove(box)
        return ms

    return statistics.median(map(once, names))


def new_templates(side, image):
    """Makes templates that have never been requested, each with a file of its own on top of the image."""
    box, names = side.start(image), []
    for _ in range(STARTS):
        side.run(box, f"echo {uuid.uuid4()} >/tmp/template")
        names.append(side.save(box))
    side.remove(box)
    return names


def large_file(folder):
    """Creates a large file. Its tar archive is made in advance, so that packing does not count towards Docker's
    time."""
    file = folder / "large"
    if not file.exists():
        file.write_bytes(os.urandom(FILE_BYTES))
        with tarfile.open(file.with_suffix(".tar"), "w") as archive:
            archive.add(file, "large")
    return file


def work(side, image, folder):
    box = side.start(image)
    in_use, new = start_ms(side, [image] * STARTS), start_ms(side, new_templates(side, image))
    time.sleep(REST_S)
    command = command_ms(side, box)

    side.run(box, "for n in $(seq 100); do head -c 100000 /dev/urandom >/tmp/$n; done")
    fork, forks = timed(side.fork, box)
    assert [side.run(it, "wc -c </tmp/100") for it in forks] == ["100000\n"] * FORKS
    list(map(side.remove, forks))
    time.sleep(REST_S)

    file, copy = large_file(Path(folder)), Path(folder) / "copy"
    put, get = timed(side.put, box, file)[0], timed(side.get, box, copy)[0]
    assert copy.stat().st_size >= FILE_BYTES
    copy.unlink()
    side.remove(box)
    return command, command, in_use, new, fork, put, get


def instance(_, image):
    def once():
        container = engine.containers.create(image, "tail -f /dev/null", user="root", detach=True)
        container.start()
        for name in ("patch.diff", "eval.sh"):
            with tarfile.open(fileobj=(tar := io.BytesIO()), mode="w") as archive:
                archive.add(__file__, name)
            container.put_archive("/tmp", tar.getvalue())
            for _ in range(3):
                assert container.exec_run(["cat", f"/tmp/{name}"]) == (0, Path(__file__).read_bytes())
        container.remove(force=True)

    times = []
    for _ in range(STARTS):
        time.sleep(REST_S)
        times.append(timed(once)[0])
    return [statistics.median(times)]


def memory_mib():
    """The memory of all processes except this one. Shared pages count once."""
    kib = 0
    for file in Path("/proc").glob("[0-9]*/smaps_rollup"):
        try:
            lines = file.read_text().splitlines() if file.parent.name != str(os.getpid()) else []
        except OSError:
            continue  # it has ended, or is the kernel's
        kib += sum(int(line.split()[1]) for line in lines if line.startswith("Pss:"))
    return kib / 1024


def steady_ms(side, box):
    """Measures several rounds, because one round is shorter than the period of the background activity, and this
    benchmark runs only once."""
    rounds = []
    for _ in range(ROUNDS):
        time.sleep(REST_S)
        rounds.append(command_ms(side, box))
    return statistics.median(rounds)


def idle(side, image, count):
    box = side.start(image)
    alone, before = steady_ms(side, box), memory_mib()
    with ThreadPoolExecutor(4) as pool:
        others = list(pool.map(side.start, [image] * (int(count) - 1)))
        time.sleep(10 * REST_S)
        beside, each = steady_ms(side, box), (memory_mib() - before) / len(others)
        list(pool.map(side.remove, [box, *others]))
    while len(engine.api.containers(all=True)) > len(others) / 20:
        time.sleep(REST_S)
    return each, beside, alone


async def rex_ms(image):
    from swerex.deployment.docker import DockerDeployment
    from swerex.runtime.abstract import Command

    # SWE-ReX's server needs a Python that has its packages, so mount this Python into the container.
    shared = [f"--volume={path}:{path}:ro" for path in {"/usr", sys.base_prefix, sys.prefix}]
    flags = [*shared, "--user=0", f"--env=PATH={sys.prefix}/bin:/usr/bin:/bin"]
    deployment = DockerDeployment(image=image, pull="never", docker_args=flags)
    await deployment.start()
    times = []
    for _ in range(COMMANDS):
        began = time.perf_counter()
        answer = await deployment.runtime.execute(Command(command=[*SHELL, "echo hello"]))
        times.append((time.perf_counter() - began) * 1000)
        assert answer.stdout == "hello\n"
    await deployment.stop()
    return statistics.median(times)


who, what, *arguments = sys.argv[1:]
if who == "rex":
    print(asyncio.run(rex_ms(*arguments)))
else:
    print(
        *{"work": work, "idle": idle, "instance": instance}[what]({"ours": Ours, "docker": Docker}[who](), *arguments)
    )
