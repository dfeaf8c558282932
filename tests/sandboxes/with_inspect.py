"""The provider for Inspect: Inspect's own checks, and the example. `make test-harnesses` runs it."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
import pytest_asyncio
from conftest import BASE
from harness import ADMIN, ROOT
from inspect_ai.log import read_eval_log
from inspect_ai.util._sandbox.self_check import *  # noqa: F403
from longshore_inspect import LongshoreEnvironment
from longshore_inspect.config import Setup, Source, read

# The other checks make files and users as the default user, so they need root.
NOT_FOR_ROOT = ("_not_allowed", "_without_permissions")


@pytest_asyncio.fixture
async def sandbox_env(fleet, request, tmp_path):
    user = "user" if request.node.name.endswith(NOT_FOR_ROOT) else "root"
    (tmp_path / "compose.yaml").write_text(f"services: {{default: {{image: '{BASE}', user: {user}}}}}")
    made = await LongshoreEnvironment.sample_init("checks", str(tmp_path / "compose.yaml"), {})
    yield made["default"]
    await LongshoreEnvironment.sample_cleanup("checks", None, made, False)


def compose(tmp_path, text, **metadata):
    (tmp_path / "compose.yaml").write_text("\ufeff" + text.replace("\n", "\r\n"))
    return read(str(tmp_path / "compose.yaml"), metadata)


def test_a_compose_file_gives_its_settings_and_a_sample_stays_text(tmp_path):
    text = """services:
  default:
    image: ${SAMPLE_METADATA_IMAGE}
    command: tail -f /dev/null
    init: true
    mem_limit: 0.5gb
    cpus: 0.5
    network_mode: none
    environment: ["A=$$1 ${UNSET:-b}"]
"""
    source = Source("a: [b", memory_mib=512, cpus=1)
    assert compose(tmp_path, text, image="a: [b") == Setup(source, internet=False, env={"A": "$1 b"})


@pytest.mark.parametrize(
    ("services", "words"),
    [
        ("{a: {image: i}, b: {image: i}}", "one service, and this has 2"),
        ("{a: {image: i, volumes: ['/:/host'], privileged: true}}", "volumes, privileged"),
        ("{a: {image: i, command: [nginx]}}", "a command that does more than wait"),
        ("{a: {image: $UNSET}}", "UNSET, which is not set"),
    ],
)
def test_a_compose_file_that_cannot_be_served_is_refused(tmp_path, services, words):
    with pytest.raises(ValueError, match=words):
        compose(tmp_path, f"services: {services}")


def test_the_example_scores_one_on_two_hosts_and_nothing_without_its_solution(two_hosts, tmp_path):
    def accuracy(solve):
        command = [Path(sys.executable).with_name("inspect"), "eval", "sums.py", "-T", f"solve={solve}"]
        command += ["--sandbox", "longshore", "--model", "mockllm/model", "--max-samples", "32", "--display", "none"]
        env = os.environ | {"INSPECT_LOG_DIR": str(tmp_path / solve), "XDG_DATA_HOME": str(tmp_path)}
        subprocess.run(command, cwd=ROOT / "examples/sandboxes/inspect", env=env, check=True)
        log = read_eval_log(next((tmp_path / solve).glob("*.eval")), header_only=True)
        assert log.status == "success", log.error
        return log.results.completed_samples, log.results.scores[0].metrics["accuracy"].value

    assert (accuracy("true"), accuracy("false")) == ((32, 1), (32, 0))
    assert two_hosts.json("sandbox", "ls", token=ADMIN) == []
    assert two_hosts.hosts_of_sandboxes() == 2
