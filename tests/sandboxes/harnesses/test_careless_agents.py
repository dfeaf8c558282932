"""An agent cannot leave a score by damaging its sandbox."""

import json
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
from inspect_ai.util import ComposeConfig

from tests.harness import BUSYBOX, TIMEOUT_S, until
from tests.harness.careless_agents import (
    ANSWER,
    CHECK,
    LIMITS,
    PATIENCE_S,
    SCRATCH,
    SCRATCH_OPTIONS,
    Agent,
    agents,
    compare,
)
from tests.sandboxes.fleet import BASE

from .providers import PROVIDER, docker_mode, harbor_task, harbor_trials, reward
from .test_inspect import started

# Harbor's own command has a shell above `sleep`, so `kill -9 -1` would end the container in Docker mode.
MAIN = LIMITS | {"user": "root", "command": "sleep infinity", "tmpfs": f"{SCRATCH}:{SCRATCH_OPTIONS}"}
# In Docker mode, each limit covers several calls of Compose.
TIMEOUTS = f"[agent]\ntimeout_sec = {3 * PATIENCE_S}\n[verifier]\ntimeout_sec = {3 * PATIENCE_S}"
OF_BUSYBOX = ComposeConfig(services={"default": {"image": BUSYBOX, "command": "sleep 999"}})


def task_of(agent, settings=""):
    files = harbor_task(CHECK, agent.script, "not built", f'{settings}\n[environment]\ndocker_image = "{BASE}"')
    return files | {"environment/docker-compose.yaml": json.dumps({"services": {"main": MAIN}})}


def score(trial):
    """What the trial adds to Harbor's mean, or `None` if Harbor leaves it out."""
    failure = trial["exception_info"]
    if failure and not failure["policy"]["has_valid_reward"]:
        return None
    return trial["verifier_result"]["rewards"]["reward"] if trial["verifier_result"] else 0


def test_thirty_careless_agents_get_the_rewards_of_docker_mode(new_fleet, tmp_path):
    fleet = new_fleet().start_worker()
    careless = list(agents(["/tests", "/home/user"]))
    for number, agent in enumerate(careless):
        fleet.write(f"tasks/{number:02}", task_of(agent, TIMEOUTS))

    def scores(environment, **variables):
        trials = harbor_trials(tmp_path, tmp_path / "tasks", "--quiet", environment=environment, **variables)
        return [score(trial) for trial in sorted(trials, key=lambda trial: trial["task_name"])]

    names = [agent.name for agent in careless]
    dockers = scores("docker", **docker_mode(fleet))
    # If runc finds just enough room to start the test, the test cannot fork, and Docker mode leaves the trial out.
    expected = [
        0 if name.startswith("processes") and it is None else it for name, it in zip(names, dockers, strict=True)
    ]
    compare(names, expected, scores(PROVIDER))


def test_filtered_logs_and_artifacts_need_no_program_of_the_image(fleet, tmp_path):
    script = f"""echo right >{ANSWER}; mkdir -p /out/cache /out/src; touch /out/{{cache/a,src/b.pyc,src/c}}
touch /logs/verifier/{{kept.log,left}}; rm /usr/bin/{{tar,find,cat,stat,gzip}}"""
    task = fleet.write(
        "task", task_of(Agent("", script), 'artifacts = [{source = "/out", exclude = ["cache", "*.pyc"]}]')
    )
    [trial] = harbor_trials(tmp_path, task, "--verifier-include-logs", "*.log")
    assert reward(trial) == 1
    [directory] = tmp_path.glob("jobs/*/*/task*")
    assert sorted(file.name for file in directory.glob("verifier/*")) == ["kept.log", "reward.txt"]
    assert sorted(file.name for file in directory.glob("artifacts/out/**/*")) == ["c", "src"]


@pytest.mark.parametrize("script", ["rm -rf /logs", "seq 9000000 >/filler && sleep 600"], ids=["logs", "disk"])
def test_an_agent_that_removes_its_logs_or_exceeds_the_disk_limit_counts_as_zero(new_fleet, tmp_path, script):
    fleet = new_fleet().start_worker("w", "--default-limits", "disk=16MiB")
    assert list(map(score, harbor_trials(tmp_path, fleet.write("task", task_of(Agent("", script)))))) == [0]


async def test_inspect_reaches_the_files_of_a_sandbox_without_programs_or_devices(fleet):
    async with started(OF_BUSYBOX) as services:
        box = services["default"]
        await box.exec(["rm", "-rf", "/dev/null", "/bin", "/usr"])
        await box.write_file("/new/file", "text")
        assert await box.read_file("/new/file") == "text"
        with pytest.raises(PermissionError):
            await box.write_file("/new/file", "other", user="tester")
        assert not (await box.exec(["true"])).success


async def test_a_provider_does_not_notice_restarts_of_the_worker(new_fleet):
    fleet = new_fleet().start_worker()
    rounds = 0

    def restart_between_rounds():
        for how in [signal.SIGTERM, signal.SIGKILL] * 3:
            until("a round has passed", lambda before=rounds: rounds > before)
            fleet.workers["w"].send_signal(how)
            fleet.workers["w"].wait(TIMEOUT_S)
            fleet.start_worker()

    async with started(OF_BUSYBOX) as services:
        box = services["default"]
        with ThreadPoolExecutor() as pool:
            restarts = pool.submit(restart_between_rounds)
            while not restarts.done():
                content = f"{rounds}\n" * 1_000_000
                await box.write_file("/file", content)
                is_same = await box.read_file("/file") == content
                assert is_same and (await box.exec(["tee", "-a", "/rounds"], input=f"{rounds}\n")).success
                rounds += 1
            restarts.result()
        assert (await box.read_file("/rounds")).split() == [str(number) for number in range(rounds)]
