"""The provider for Inspect: Inspect's own checks, and the example."""

import contextlib
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import pytest_asyncio
from inspect_ai.log import read_eval_log
from inspect_ai.util import ComposeConfig
from inspect_ai.util._sandbox.self_check import *  # noqa: F403
from longshore_inspect import LongshoreConfig, LongshoreEnvironment

from longshore import RefusedError
from tests.harness import ADMIN, BUSYBOX, ROOT
from tests.sandboxes.fleet import BASE

from .providers import FROM_BASE, GATE, kill_at_gate, release

# The other checks make files and users as the default user, so they need root.
NOT_FOR_ROOT = ("_not_allowed", "_without_permissions")


@pytest_asyncio.fixture
async def sandbox_env(fleet, request, tmp_path):
    user = "user" if request.node.name.endswith(NOT_FOR_ROOT) else "root"
    (tmp_path / "compose.yaml").write_text(f"services: {{default: {{image: '{BASE}', user: {user}}}}}")
    async with started(str(tmp_path / "compose.yaml")) as services:
        yield services["default"]


@contextlib.asynccontextmanager
async def started(config, **metadata):
    await LongshoreEnvironment.task_init("checks", config)
    services = await LongshoreEnvironment.sample_init("checks", config, metadata)
    try:
        yield services
    finally:
        await LongshoreEnvironment.sample_cleanup("checks", config, services, False)


async def output_of(service, script):
    result = await service.exec(["sh", "-c", script])
    assert result.success, result.stderr
    return result.stdout.strip()


def evaluate(home, task, *flags):
    """Runs Inspect, and returns its log."""
    command = [Path(sys.executable).with_name("inspect"), "eval", task.name, *flags]
    command += ["--sandbox", "longshore", "--model", "mockllm/model", "--display", "none"]
    env = os.environ | {"INSPECT_LOG_DIR": str(home / "logs"), "XDG_DATA_HOME": str(home)}
    subprocess.run(command, cwd=task.parent, env=env, check=True)
    return read_eval_log(next(home.glob("logs/*.eval")))


async def test_a_compose_file_is_served_whole_and_a_sample_stays_text(fleet):
    text = f"""services:
  side: {{image: "{BASE}", command: sleep 999, volumes: ["./$SAMPLE_METADATA_DIR:/data:ro"]}}
  agent:
    x-default: true
    build: {{context: ../image, dockerfile: ../task/Agent.Dockerfile, args: [WORD]}}
    command: tail -f /dev/null
    env_file: agent.env
    environment:
      A: $$1 ${{UNSET:-b}} ${{SAMPLE_METADATA_TEXT}}
      B: no
"""
    dockerfile = f"{FROM_BASE}ARG WORD\nCOPY . /a\nRUN touch /a/$WORD\n{FROM_BASE}WORKDIR /b\nCOPY --from=0 /a .\n"
    files = {"compose.yaml": "\ufeff" + text.replace("\n", "\r\n"), "Agent.Dockerfile": dockerfile}
    task = fleet.write("a project/task", files | {".env": "WORD=built", "agent.env": "C=c", "one/file": "mounted"})
    fleet.write("a project/image", {"copied": "", "secret": "", ".dockerignore": "secret"})
    async with started(str(task / "compose.yaml"), text="a: [$b", dir="one") as services:
        assert list(services) == ["agent", "side"]
        assert await output_of(services["agent"], 'echo "$A" $B $C *') == "$1 b a: [$b no c built copied"
        assert await services["side"].read_file("/data/file") == "mounted"


async def test_a_configuration_can_be_an_object(fleet):
    generated = ComposeConfig(services={"default": {"image": BUSYBOX, "command": "sleep 999", "cpus": 0.5}})
    for config in [None, LongshoreConfig(template=BASE), generated]:
        async with started(config) as services:
            await services["default"].write_file("/tmp/a", "text")
            assert await services["default"].read_file("/tmp/a") == "text"


async def test_the_mistakes_of_a_model_are_not_blamed_on_the_fleet(sandbox_env):
    for command in [["echo", "a\0b"], ["echo", "a" * 200_000], ["echo", "a" * 3_000_000], ["sh", "-c", "kill -9 $$"]]:
        assert not (await sandbox_env.exec(command)).success
    assert not (await sandbox_env.exec(["true"], cwd="/missing")).success
    assert (await sandbox_env.exec(["true"], input=b"unread" * 1_000_000)).success


@pytest.mark.parametrize(
    ("services", "words"),
    [
        ("{a: {image: i, volumes: ['/of/the/host:/host']}}", "outside the project"),
        ("{a: {image: i, privileged: true}}", "cannot serve `privileged"),
        ("{a: {build: .}}", "Dockerfile"),
        ("[a]", "no `services`"),
    ],
)
async def test_a_compose_file_that_cannot_be_served_is_refused(fleet, tmp_path, services, words):
    (tmp_path / "compose.yaml").write_text(f"services: {services}")
    with pytest.raises(RefusedError, match=words):
        await LongshoreEnvironment.sample_init("checks", str(tmp_path / "compose.yaml"), {})


@pytest.mark.parametrize("catches_everything", [False, True])
def test_a_sample_with_a_killed_container_is_retried(new_fleet, tmp_path, catches_everything):
    fleet = new_fleet().start_worker()
    flags = ["-T", f"command={GATE}", "-T", f"catches_everything={catches_everything}", "--retry-on-error=1"]
    with ThreadPoolExecutor() as pool:
        inspect = pool.submit(evaluate, tmp_path, Path(__file__).with_name("gated_task.py"), *flags)
        kill_at_gate(fleet, inspect)
        release(fleet, inspect)
        log = inspect.result()
    [retry] = log.samples[0].error_retries
    assert "FleetError" in retry.message
    assert log.results.scores[0].metrics["accuracy"].value == 1


def test_the_example_scores_one_on_two_hosts_and_nothing_without_its_solution(two_hosts, tmp_path):
    def accuracy(solve):
        example = ROOT / "examples/sandboxes/inspect/sums.py"
        log = evaluate(tmp_path / solve, example, "-T", f"solve={solve}", "--max-samples", "32")
        assert log.status == "success", log.error
        return log.results.completed_samples, log.results.scores[0].metrics["accuracy"].value

    assert (accuracy("true"), accuracy("false")) == ((32, 1), (32, 0))
    assert two_hosts.json("sandbox", "ls", token=ADMIN) == []
    assert two_hosts.hosts_of_sandboxes() == 2
