"""Docker's own clients must get from `longshore docker` what they get from an Engine."""

import subprocess
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest
from docker import DockerClient
from docker.errors import APIError, DockerException
from requests.exceptions import ChunkedEncodingError

from tests.harness import ADMIN, BUSYBOX, TIMEOUT_S, docker, services, until

IMAGES = {"I": BUSYBOX, "C": "longshore-test/configured:latest", "E": "longshore-test/entry:latest"}
IMAGES["H"] = "longshore-test/checked:latest"


def lines_of(name):
    return [line for line in Path(__file__).with_name(name).read_text().splitlines() if not line.startswith("#")]


def compare(calls, results_on, fleet):
    expected = list(results_on(services.engine()))
    fleet.worker(ADMIN)
    results = zip(calls, expected, results_on(fleet.serve("--reserve", "256MiB")), strict=True)
    different = [f"{call}\n  Engine: {theirs}\n  ours:   {ours}" for call, theirs, ours in results if theirs != ours]
    print(*different, f"{len(calls) - len(different)} of {len(calls)} calls have the same result", sep="\n")
    assert not different


def test_the_program_prints_the_same(fleet, tmp_path_factory):
    source = docker("create", BUSYBOX, "true")
    docker("commit", "-c", 'ENTRYPOINT ["echo", "entry"]', "-c", 'CMD ["default"]', source, IMAGES["E"])
    docker("rm", source)
    compare_scripts("calls.txt", fleet, tmp_path_factory)


def test_the_settings_have_the_same_effect(fleet, tmp_path_factory):
    check = (
        "HEALTHCHECK --interval=200ms --start-period=1h --start-interval=200ms --retries=2 CMD echo $WORD; test -e /ok"
    )
    source = docker("create", BUSYBOX, "true")
    docker("commit", "-c", check, source, IMAGES["H"])
    docker("rm", source)
    compare_scripts("settings_calls.txt", fleet, tmp_path_factory)


def compare_scripts(file, fleet, tmp_path_factory):
    calls = lines_of(file)

    def results_on(host):
        how = {"cwd": tmp_path_factory.mktemp("calls"), "env": fleet.env | IMAGES | {"DOCKER_HOST": host}}
        for call in calls:
            command = ["timeout", "--signal=KILL", "120", "bash", "-c", 'code() { "$@" &>/dev/null; }; ' + call]
            done = subprocess.run(command, input=b"", capture_output=True, check=False, **how)
            assert done.returncode >= 0, call
            yield done.returncode, done.stdout, done.stderr

    compare(calls, results_on, fleet)


def test_the_sdk_returns_the_same(fleet):
    calls = lines_of("sdk_calls.txt")

    def results_on(host):
        variables = IMAGES | {"client": DockerClient(host)}
        for call in calls:
            try:
                yield eval(call, variables)
            except DockerException as error:
                yield type(error), getattr(error, "status_code", None), getattr(error, "exit_status", None)

    compare(calls, results_on, fleet)


@pytest.mark.short
def test_what_is_not_served_is_refused_with_a_hint(fleet):
    fleet.write(".", {"app/Dockerfile": f"FROM {BUSYBOX}"})
    for arguments, hint in [
        (["run", "-v", "/etc:/host", BUSYBOX], "docker cp"),
        (["run", "--cap-add", "SYS_ADMIN", BUSYBOX], "--ignore-cap SYS_ADMIN"),
        (["run", "--privileged", BUSYBOX], "`Privileged`"),
        (["run", "--network", "host", BUSYBOX], "--ignore-host-network"),
        (["run", "-p", "53/udp", BUSYBOX], "TCP"),
        (["build", "app"], "--dockerfile"),
        (["volume", "create", "own"], "--compose"),
    ]:
        assert hint in fleet.refused("docker", "--", "docker", *arguments)


def test_a_command_has_the_maximum_of_the_pool_and_leaves_no_container(fleet):
    fleet.worker(ADMIN, "--default-limits", "memory=64MiB", "--max-limits", "memory=3GiB")
    limit = "cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes 2>/dev/null"
    script = f"docker exec $(docker run -d --cap-add SYS_ADMIN {BUSYBOX} sleep 600) {limit}; exit 9"
    assert fleet.call("docker", "--ignore-cap", "sys_admin", "--", "sh", "-c", script) == (9, f"{3 << 30}\n")
    assert fleet.json("sandbox", "ls") == []


def test_a_create_waits_for_room_and_a_stopped_container_makes_room(fleet):
    fleet.worker(ADMIN, "--host-memory", "1500MiB")
    client = DockerClient(fleet.serve(), timeout=20)
    first = client.containers.run(BUSYBOX, "sh -c 'echo ran >>/log; exec sleep 600'", detach=True)
    with ThreadPoolExecutor() as pool:
        second = pool.submit(client.containers.run, BUSYBOX, "echo second", remove=True)
        until(
            "the request was repeated",
            lambda: wait([second], timeout=2).done or len(fleet.json("ls") + fleet.sandbox_runs()) > 2,
        )
        assert not second.done()
        first.stop()
        assert second.result(TIMEOUT_S) == b"second\n"
    assert b"ran\n" in b"".join(first.get_archive("/log")[0])
    first.start()
    until("the program has run again", lambda: first.exec_run("cat /log").output == b"ran\nran\n")


@pytest.mark.short
def test_the_sdk_loses_no_output_that_comes_at_once(fleet):
    """With an Engine it sometimes does, so that is no oracle here."""
    fleet.worker(ADMIN)
    box = DockerClient(fleet.serve()).containers.run(BUSYBOX, "sh -c 'echo up; sleep 600'", detach=True)
    until("the program has printed", box.logs)
    with ThreadPoolExecutor(8) as pool:
        assert set(pool.map(lambda _: box.attach(logs=True), range(48))) == {b"up\n"}
        assert set(pool.map(box.exec_run, ["echo now"] * 48)) == {(0, b"now\n")}


@pytest.mark.short
def test_a_command_outlasts_restarts_and_a_lost_container_gives_no_exit_code(fleet):
    worker = fleet.worker(ADMIN, state="w")
    client = DockerClient(fleet.serve())
    box = client.containers.run(BUSYBOX, "sleep 600", detach=True)
    output = box.exec_run("sh -c 'mkfifo /pipe; echo before; cat /pipe'", stream=True).output
    assert next(output) == b"before\n"
    fleet.kill_coordinator()
    worker.kill()
    worker.wait()
    fleet.worker(ADMIN, state="w")
    assert box.exec_run("sh -c 'echo after >/pipe'").exit_code == 0
    assert list(output) == [b"after\n"]

    command = client.api.exec_create(box.id, "sh -c 'echo up; sleep 600'")
    output = client.api.exec_start(command, stream=True)
    next(output)
    execution = fleet.last_sandbox()["steps"][0]["execution"].replace("-", "")
    waiting = client.api.post(f"{client.api.base_url}/containers/{box.id}/wait", stream=True)
    docker("kill", docker("ps", "--quiet", "--filter", f"name={execution}"))
    list(output)
    with pytest.raises(ChunkedEncodingError):
        waiting.json()
    for call in (lambda: client.api.exec_inspect(command), box.wait, box.reload, lambda: box.exec_run("true")):
        with pytest.raises(APIError, match="500 Server Error.*fleet's fault"):
            call()
    box.remove(force=True)


def test_a_command_that_overlooks_a_lost_container_does_not_pass(fleet):
    fleet.worker(ADMIN)
    kill = f"docker -H {services.engine()} ps -q --filter ancestor={BUSYBOX} | xargs docker -H {services.engine()} kill"
    script = f"docker run -d --name task {BUSYBOX} sleep 600; {kill}; docker wait task; true"
    code, text = fleet.call("docker", "--", "sh", "-c", script)
    assert code == 3 and "container task is lost" in text, text


def test_images_are_spread_and_containers_follow_them(fleet, registry):
    engines = [services.engine(), services.engine(2)]
    repository = f"127.0.0.1:{registry()}/task"
    images = [f"{repository}:{number}" for number in range(4)]
    source = docker("create", BUSYBOX, "true")
    for image in images:
        docker("commit", "-c", f"ENV IMAGE={image}", source, image)
        docker("push", image)
        docker("rmi", image)
    docker("rm", source)
    for engine in engines:
        fleet.worker(ADMIN, "--docker", engine)

    def copies():
        return [len(docker("images", "--quiet", repository, engine=engine).split()) for engine in engines]

    fleet.write(".", {"images.txt": "\ufeff# tasks\r\n" + "\r\n".join(images), "wrong.txt": f"{repository}:missing"})
    assert "[4/4]" in fleet.ok("images", "pull", "images.txt")
    assert copies() == [2, 2]
    client = DockerClient(fleet.serve())
    for image in images * 2:
        assert client.containers.run(client.images.pull(image), "sh -c 'printf $IMAGE'", remove=True).decode() == image
    assert copies() == [2, 2]
    assert "No such image" in fleet.refused("images", "pull", "wrong.txt")


def test_a_pause_and_a_health_check_outlast_restarts(fleet):
    worker = fleet.worker(ADMIN, state="w")
    check = {"test": "test -e /ok", "interval": 200_000_000, "retries": 1}
    program = "sh -c 'while :; do echo >>/ticks; usleep 20000; done'"
    box = DockerClient(fleet.serve()).containers.run(BUSYBOX, program, healthcheck=check, detach=True)

    def ticks():
        return box.get_archive("/ticks")[1]["size"]

    until("the check has failed", lambda: box.reload() or box.health == "unhealthy")
    box.pause()
    before = ticks()
    fleet.kill_coordinator()
    worker.kill()
    worker.wait()
    fleet.worker(ADMIN, state="w")
    assert ticks() == before
    box.unpause()
    box.exec_run("touch /ok")
    until("the check has passed", lambda: box.reload() or box.health == "healthy")
    assert ticks() > before
