"""Harbor, with our provider and with its own for E2B."""

import shutil
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
from e2b import Sandbox

from tests.harness import ADMIN, ROOT, docker, until
from tests.sandboxes.fleet import BASE, docker_build
from tests.sandboxes.test_network import HOST, LOOK_UP

from .providers import GATE, PROVIDER, harbor_task, harbor_trials, kill_at_gate, release, reward

EXAMPLES = ROOT / "examples/sandboxes/harbor"
SEPARATE = '[verifier]\nenvironment_mode = "separate"\n'
both_providers = pytest.mark.parametrize("environment", [PROVIDER, "e2b"], ids=["ours", "e2b"])


def rewards(home, tasks, *flags, **how):
    return [reward(trial) for trial in harbor_trials(home, tasks, *flags, **how)]


def task_with(home, instructions=""):
    """A copy of an example, with more instructions in its Dockerfile."""
    task = shutil.copytree(EXAMPLES / "median", home / "task")
    dockerfile = task / "environment/Dockerfile"
    dockerfile.write_text(dockerfile.read_text().replace("python:3.15-slim", f"{BASE}\nUSER root") + instructions)
    return task


@both_providers
def test_a_trial_has_the_variables_that_docker_gives(fleet, tmp_path, environment):
    task = task_with(tmp_path, 'ENV VENV=/opt/venv\nENV PATH="$VENV/bin:$PATH:/last" WORDS="a b"\n')
    with (task / "tests/test.sh").open("a") as script:
        script.write("env >/logs/verifier/env\n")

    def comparable(text):
        """Removes what may differ: variables that shells set, the host name, and the proxy of the sandbox's own
        network."""
        variables = dict(line.split("=", 1) for line in text.splitlines())
        ignored = {"HOSTNAME", "USER", "LOGNAME", "PWD", "OLDPWD", "SHLVL", "_"}
        return {name: value for name, value in variables.items() if name not in ignored and "PROXY" not in name.upper()}

    assert rewards(tmp_path, task, environment=environment) == [1]
    [seen] = tmp_path.glob("jobs/*/*/*/verifier/env")
    expected = docker("run", "--rm", "--network", "none", docker_build(task / "environment"), "env")
    assert comparable(seen.read_text()) == comparable(expected)


def test_a_trial_waits_on_a_full_fleet_for_longer_than_a_request_may_take(new_fleet, tmp_path):
    fleet = new_fleet("--sandbox-memory", "1GiB").start_worker("w", "--host-memory", "1200MiB")
    occupant = Sandbox.create(timeout=900)

    def requests_for_a_sandbox():
        return sum(run["name"] == "sandbox" for run in fleet.sandbox_runs()) - 1

    with ThreadPoolExecutor() as pool:
        trial = pool.submit(rewards, tmp_path, task_with(tmp_path), environment="e2b")
        until("Harbor was refused twice", lambda: wait([trial], timeout=2).done or requests_for_a_sandbox() >= 3)
        occupant.kill()
        assert trial.result() == [1]
    assert fleet.json("sandbox", "ls", token=ADMIN) == []


def test_the_network_changes_between_agent_and_verifier(new_fleet, tmp_path):
    fleet = new_fleet().start_worker("w", "--network-allow", "127.0.0.1")
    fetch = f"curl --fail --noproxy '*' {fleet.url.replace('127.0.0.1', f'$({LOOK_UP})')}/readyz"
    offline = 'network_mode = "no-network"\n'
    online = f'network_mode = "allowlist"\nallowed_hosts = ["{HOST}"]\n'
    for name, agent, verifier, check in [
        ("opens", offline, online, f"test ! -f /reached && {fetch}"),
        ("closes", online, offline, f"test -f /reached && ! {fetch}"),
    ]:
        settings = f"[environment]\n{agent}[verifier]\n{verifier}"
        fleet.write(f"tasks/{name}", harbor_task(check, f"{fetch} && touch /reached", settings=settings))
    assert rewards(tmp_path, tmp_path / "tasks") == [1, 1]


def test_a_separate_verifier_gets_artifacts_from_a_stopped_agent_and_its_sidecar(new_fleet, tmp_path):
    fleet = new_fleet().start_worker()
    settings = f"""artifacts = ["/opt/tool", {{source = "/tmp/seen", service = "side"}}]
{SEPARATE}
[[verifier.collect]]
service = "side"
command = "curl --noproxy main main:8000; echo $? $(cat /shared/word) >/tmp/seen"
[environment]
docker_image = "{BASE}"
env = {{WORD = "hello"}}
"""
    solution = """mkdir /opt; echo true >/opt/tool; chmod +x /opt/tool
python3 -m http.server 8000 &
curl --retry 30 --retry-connrefused 127.0.0.1:8000 && echo $WORD >/logs/agent/word"""
    compose = f"""services:
  main: {{user: root, volumes: ["${{HOST_AGENT_LOGS_PATH}}:${{ENV_AGENT_LOGS_PATH}}"]}}
  side: {{image: "{BASE}", command: sleep 999, volumes: ["${{HOST_AGENT_LOGS_PATH}}:/shared"]}}
"""
    files = harbor_task("/opt/tool && grep -x '7 hello' /tmp/seen", solution, "not built", settings)
    assert rewards(tmp_path, fleet.write("task", files | {"environment/docker-compose.yaml": compose})) == [1]


def test_an_agent_that_runs_out_of_time_keeps_its_processes(fleet, tmp_path):
    files = harbor_task("pgrep -x cat", GATE, settings="[agent]\ntimeout_sec = 30")
    [trial] = harbor_trials(tmp_path, fleet.write("slow", files))
    assert trial["exception_info"]["exception_type"] == "AgentTimeoutError"
    assert trial["verifier_result"]["rewards"] == {"reward": 1}


@pytest.mark.parametrize(
    "files",
    [
        pytest.param(harbor_task("false", GATE, settings=SEPARATE), id="agent"),
        pytest.param(
            harbor_task("false", settings=f'{SEPARATE}[[verifier.collect]]\ncommand = "{GATE}"'), id="collect"
        ),
        pytest.param(harbor_task(f"echo 0 >/logs/verifier/reward.txt; {GATE}"), id="verifier"),
    ],
)
def test_a_killed_container_gives_no_reward(new_fleet, tmp_path, files):
    fleet = new_fleet().start_worker()
    with ThreadPoolExecutor() as pool:
        harbor = pool.submit(harbor_trials, tmp_path, fleet.write("task", files))
        kill_at_gate(fleet, harbor)
        [trial] = harbor.result()
    assert trial["exception_info"]["exception_type"] == "RuntimeRequestError"
    assert trial["verifier_result"] is None


def test_a_trial_with_a_killed_container_is_retried(new_fleet, tmp_path):
    fleet = new_fleet().start_worker()
    task = fleet.write("task", harbor_task("test -f /solved", f"{GATE} && touch /solved"))
    with ThreadPoolExecutor() as pool:
        harbor = pool.submit(rewards, tmp_path, task, "--max-retries", 1)
        kill_at_gate(fleet, harbor)
        release(fleet, harbor)
        assert harbor.result() == [1]


@both_providers
def test_the_oracle_scores_one_on_two_hosts_and_nothing_is_scored_without_it(two_hosts, tmp_path, environment):
    flags = ["--n-attempts", 16, "--n-concurrent", 32]
    assert rewards(tmp_path, EXAMPLES, *flags, environment=environment) == [1] * 32
    assert rewards(tmp_path, EXAMPLES, *flags, environment=environment, agent="nop") == [0] * 32
    assert two_hosts.json("sandbox", "ls", token=ADMIN) == []
    assert two_hosts.hosts_of_sandboxes() == 2
