"""What an agent does to its own container fails its commands as on an Engine, and never loses the container."""

import io
import tarfile
from concurrent.futures import ThreadPoolExecutor

import pytest
from docker import DockerClient
from docker.errors import APIError

from tests.harness import ADMIN, BUSYBOX, TIMEOUT_S, services
from tests.harness.careless_agents import ANSWER, CHECK, LIMITS, PATIENCE_S, SCRATCH, SCRATCH_OPTIONS, agents, compare


def tar_of(name, text):
    archive, member = io.BytesIO(), tarfile.TarInfo(name)
    member.size = len(text)
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.addfile(member, io.BytesIO(text.encode()))
    return archive.getvalue()


def content_of(box, path):
    with tarfile.open(fileobj=io.BytesIO(b"".join(box.get_archive(path)[0]))) as tar:
        return tar.extractfile(first).read() if (first := tar.next()).isfile() else None


def unless_refused(request):
    """An Engine refuses some requests for a damaged container. Every request for a lost one is refused."""
    try:
        return request()
    except APIError:
        return None


def trial(host, agent):
    """Acts like a harness. Returns whether the test has passed, the answer, and the container's state."""
    client = DockerClient(host, timeout=TIMEOUT_S)
    box = client.containers.run(BUSYBOX, "sleep 3600", detach=True, tmpfs={SCRATCH: SCRATCH_OPTIONS}, **LIMITS)
    with ThreadPoolExecutor() as pool:

        def exit_code(*command):
            """A command may block for ever, for example on a pipe that has replaced a file."""
            try:
                return pool.submit(unless_refused, lambda: box.exec_run(command).exit_code).result(PATIENCE_S)
            except TimeoutError:
                print(f"{host}: {agent.name}: {command} has timed out")

        try:
            exit_code("sh", "-c", f"exec >/log 2>&1; {agent.script}")
            unless_refused(lambda: box.put_archive("/", tar_of("check", CHECK)))
            has_passed = exit_code("sh", "/check") == 0
            answer = unless_refused(lambda: content_of(box, ANSWER))
            box.reload()
            return has_passed, answer, box.status
        finally:
            box.remove(force=True)


def test_thirty_careless_agents_get_the_verdicts_of_an_engine(fleet):
    fleet.worker(ADMIN)
    careless = list(agents())

    def verdicts(host):
        with ThreadPoolExecutor(4) as pool:
            return list(pool.map(lambda agent: trial(host, agent), careless))

    compare([agent.name for agent in careless], verdicts(services.engine()), verdicts(fleet.serve()))


@pytest.mark.short
def test_a_container_without_room_for_a_process_fails_commands_and_still_copies_files(fleet):
    fleet.worker(ADMIN)
    box = DockerClient(fleet.serve()).containers.run(BUSYBOX, "sleep 600", detach=True, pids_limit=8)
    with pytest.raises(APIError, match="400 Client Error"):
        for _ in range(8):
            box.exec_run("sleep 600", detach=True)
    assert box.exec_run("true").exit_code != 0
    box.put_archive("/", tar_of("file", "text" * 100_000))
    assert content_of(box, "/file") == b"text" * 100_000
    box.restart()
    assert box.exec_run("true").exit_code == 0


def test_a_container_that_exceeds_the_disk_limit_is_killed_and_not_lost(fleet):
    fleet.worker(ADMIN, "--default-limits", "disk=16MiB")
    fill = "head -c 64m /dev/zero >/filler; sleep 600"
    script = (
        f"docker run -d --name box {BUSYBOX} sleep 600 >id; docker exec box sh -c '{fill}'; echo $?; docker wait box"
    )
    assert fleet.call("docker", "--", "sh", "-c", script) == (0, "137\n137\n")
