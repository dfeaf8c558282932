"""Harnesses and compose projects must see behind `longshore docker` what they see on an Engine."""

import subprocess
from pathlib import Path

import pytest

from tests.harness import ADMIN, BUSYBOX, TIMEOUT_S, docker, host_image, services, until
from tests.harness.environments import python_of

from .test_like_an_engine import compare_scripts


@pytest.mark.parametrize("name", ["terminal_bench", "debug_gym", "swe_smith", "llm_sandbox", "openhands"])
def test_a_client_sees_the_same(fleet, name, tmp_path_factory):
    image = host_image("python") if name == "llm_sandbox" else BUSYBOX

    def seen_on(host):
        command = [python_of("docker-sdk"), Path(__file__).with_name("clients.py"), name, image]
        how = {"cwd": tmp_path_factory.mktemp(name), "env": fleet.env | {"DOCKER_HOST": host}, "timeout": TIMEOUT_S}
        return subprocess.check_output(command, text=True, **how)

    expected = seen_on(services.engine())
    print(expected)
    until("the Engine has removed the containers", lambda: not docker("ps", "--all", "--quiet"))
    fleet.worker(ADMIN, "--host-memory", "20GiB")
    flags = ["--ignore-host-network"] if name == "debug_gym" else []
    assert seen_on(fleet.serve(*flags)) == expected


def test_compose_prints_the_same(fleet, tmp_path_factory):
    compare_scripts("compose_calls.txt", fleet, tmp_path_factory)


def test_a_second_service_is_refused(fleet):
    service = f"{{image: {BUSYBOX}, command: sleep 600}}"
    fleet.write(".", {"compose.yaml": f"{{name: two, services: {{a: {service}, b: {service}}}}}"})
    fleet.worker(ADMIN)
    message = fleet.refused("docker", "--", "docker-compose", "up", "-d")
    assert "second running container in the network `two_default`" in message and "--compose" in message
