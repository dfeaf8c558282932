"""`docker: true`, with Docker's own clients."""

import subprocess

import pytest

from tests.harness import ADMIN, BUSYBOX, TIMEOUT_S, docker, host_image, until

IMPORT = "tar -cC /usr/bin busybox | docker import --change 'ENTRYPOINT [\"/busybox\"]' - box\n"


@pytest.fixture(scope="session")
def clients():
    return host_image("docker-clients")


@pytest.fixture
def run(user, dind, registry):
    """Runs a step that can pull `$BASE` from `$REGISTRY`."""
    port = registry()
    docker("tag", BUSYBOX, f"127.0.0.1:{port}/base")
    docker("push", f"127.0.0.1:{port}/base")
    host = f"registry.test:{port}"

    def run(script, *more, ends="passed", **keys):
        step = {"image": dind, "docker": {"flags": [f"--insecure-registry={host}"]}, "run": script, "timeout": "4m"}
        step |= {"workdir": "/work", "network": {"allow": [host]}, "env": {"REGISTRY": host, "BASE": f"{host}/base"}}
        ended = user.run(step | keys, *more, flags=["--allow-privileged", "--network-allow", host])
        assert ended.outcome() == ends
        return ended

    return run


@pytest.mark.short
def test_a_step_builds_and_runs_an_image_and_its_second_run_pulls_nothing(user, run):
    script = """
        test -z "$(docker ps --all --quiet; docker volume ls --quiet)"
        printf 'FROM %s\\nRUN echo built >/made\\n' $BASE >Dockerfile
        docker build --tag app .
        docker run --rm --volume "$PWD:$PWD" --workdir "$PWD" app cp /made index.html
        docker run --detach --name web --restart always -p 8080:80 -v data:/data -v "$PWD:/www" app httpd -f -h /www
        until wget -qO got http://localhost:8080/; do sleep 0.1; done
        echo "page=$(cat got index.html | xargs)"
    """
    requests = []
    for _ in range(2):
        assert "page=built built" in run(script, caches=[{"path": "/var/lib/docker", "key": user.home.name}]).text
        requests.append((user.home / "registry.log").read_text().count('"GET /v2/base/'))
    assert 0 < requests[0] == requests[1]
    assert docker("images", "--quiet", "app") == ""


@pytest.mark.short
def test_containers_resolve_names_by_the_rules_of_the_step(run):
    script = """
        docker network create own
        for network in bridge own host; do
            docker run --rm --network $network box wget -qO- http://$REGISTRY/v2/_catalog
            if docker run --rm --network $network box wget -qO- http://$network.test/; then exit 1; fi
        done
    """
    ended = run(IMPORT + script)
    assert ended.text.count('{"repositories":["base"]}') == 3
    assert {"bridge.test", "own.test", "host.test"} <= {it.split(":")[0] for it in ended.observed()["refused"]}


def test_buildx_compose_and_testcontainers_work(user, run, clients):
    files = {
        "Dockerfile": "ARG BASE\nFROM $BASE\nARG REGISTRY\nRUN --mount=type=cache,target=/c wget $REGISTRY/v2/_catalog",
        "index.html": "from the step\n",
        "compose.yaml": """
services:
  web:
    build: {context: ., args: [BASE, REGISTRY]}
    command: httpd -f -h /www
    volumes: [".:/www"]
    healthcheck: {test: "wget -qO- web", interval: 200ms, retries: 100}
  client: {image: $BASE, command: wget -qO- web, depends_on: {web: {condition: service_healthy}}}
""",
        "check.py": """
import os, requests
from testcontainers.core.container import DockerContainer
from testcontainers.core.wait_strategies import HttpWaitStrategy
web = DockerContainer(os.environ["BASE"], command="httpd -f -h /www").with_volume_mapping(os.getcwd(), "/www")
with web.with_exposed_ports(80).waiting_for(HttpWaitStrategy(80)):
    print(requests.get(f"http://{web.get_container_host_ip()}:{web.get_exposed_port(80)}").text)
""",
    }
    user.write("app", files)
    # The image of Testcontainers' reaper is only in a public registry.
    script = "docker compose run --rm client; TESTCONTAINERS_RYUK_DISABLED=true python check.py"
    assert run(script, image=clients, sources=[{"path": "app", "target": "/work"}]).text.count("from the step") == 2


def test_links_streams_and_the_socket_behave_as_on_a_machine(run):
    script = """
        mkdir real; ln -s /tmp/real link
        echo piped | docker run -i --mount type=bind,source=/tmp/link,target=/to box tee /to/file
        docker run box sh -c 'exit 7' || echo "exit=$?"
        docker run -v /var/run/docker.sock:/var/run/docker.sock -v /usr:/usr -v /lib:/lib -v /lib64:/lib64 \\
            --entrypoint /usr/local/bin/docker box run -v /tmp/real:/to box cp /to/file /to/copy
    """
    check = "grep piped /tmp/real/copy; test ! -e /var/run/docker.sock; test $(ls /sys/class/net | grep -c docker) = 0"
    ended = run(
        IMPORT + script, {"name": "c", "from": "s", "run": check}, user="tester", workdir="/tmp", network="none"
    )
    assert "exit=7" in ended.text and ended.outcome("c") == "passed"


def test_a_container_reads_the_secrets_in_the_directories_that_it_mounts(user, run):
    user.env |= {"KEY": "a-key-of-17-bytes", "OTHER": "another-secret"}
    script = """
        echo "directory=$(docker run -v /run/secrets:/s box sh -c '/busybox wc -c </s/key')"
        echo "above=$(docker run --mount type=bind,source=/run,target=/r box sh -c '/busybox wc -c </r/secrets/key')"
        echo "file=$(docker run -v /run/secrets/key:/key box sh -c '/busybox wc -c </key')"
        echo "given=$(docker run -v /run/secrets:/s box ls /dev/longshore-step | wc -l)"
        ! docker run -v /tmp:/s box ls /dev/longshore-step
    """
    secrets = [{"name": "KEY", "file": "/run/secrets/key"}, {"name": "OTHER", "file": "/etc/other"}]
    text = run(IMPORT + script, secrets=secrets).text
    assert all(it in text for it in ["directory=17", "above=17", "file=17", "given=1"])


def test_the_engine_starts_at_first_use_and_says_why_it_cannot(run):
    run("test -S /var/run/docker.sock; ! pidof dockerd", docker=True)
    assert "unknown flag: --wrong" in run(IMPORT, docker={"flags": ["--wrong"]}, ends="failed").text


def test_a_cancel_ends_the_containers(user, dind):
    step = {"image": dind, "docker": True, "run": IMPORT + "docker run box sh -c 'echo up $((6 * 7)); sleep 6007'"}
    _, process = user.start("up 42", "run", user.file(step), "--allow-privileged", token=None)
    process.terminate()
    process.wait(TIMEOUT_S)
    assert subprocess.run(["pgrep", "-f", "sleep 6007$"], check=False).returncode == 1


def test_a_trap_can_still_use_the_engine(run):
    script = """
        docker run --detach --name kept box sleep 600
        trap 'docker exec kept /busybox echo trapped $((6 * 7))' TERM
        sleep 600 & wait
    """
    assert "trapped 42" in run(IMPORT + script, timeout="90s", ends="timed_out").text


def test_a_released_pipeline_with_a_privileged_service_still_works(run, dind):
    service = {"name": "docker", "image": dind, "privileged": True, "ready": {"http": "http://docker:2375/_ping"}}
    service["command"] = ["dockerd", "--host=tcp://127.0.0.1:2375"]
    run(
        IMPORT + "docker run box true",
        docker=False,
        network="none",
        services=[service],
        env={"DOCKER_HOST": "tcp://docker:2375"},
    )


@pytest.mark.short
def test_it_needs_the_flag_and_the_policy(user, dind):
    step = {"docker": True, "run": "true"}
    assert "was not started with `--allow-privileged`" in user.run(step).text
    user.coordinator().ok("policy", "set", "-", token=ADMIN, stdin="pools: {default: {services: true}}")
    message = user.refused("submit", "p.json", token=ADMIN)
    print(message)
    assert "p.json:10:" in message and '"docker": true' in message and "`privileged`" in message
    assert "`privileged`" in user.refused("sandbox", "create", dind, "--docker", "--network", "none", token=ADMIN)


def test_sandboxes_with_one_cache_keep_their_own_containers_across_a_restart_of_the_worker(user, dind):
    user.env["LONGSHORE_TOKEN"] = ADMIN
    worker = user.coordinator().worker(ADMIN, "--allow-privileged", state="w")
    boxes = [user.ok("sandbox", "create", dind, "--docker", "--cache", "/var/lib/docker").strip() for _ in range(2)]
    for box in boxes:
        user.ok("sandbox", "exec", box, "--", "sh", "-ec", IMPORT + "docker run -d --name kept box sleep 600")
    worker.kill()
    worker.wait()
    user.worker(ADMIN, "--allow-privileged", state="w")
    for box in boxes:
        user.ok("sandbox", "exec", box, "--", "docker", "exec", "kept", "/busybox", "mkdir", "/only-once")
    user.ok("sandbox", "rm", *boxes)
    until("the Engines are gone", lambda: ".dockerd" not in docker("ps", "--all"))
