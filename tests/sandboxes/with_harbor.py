"""Harbor, unchanged, on the tasks of the example. `make test-harnesses` runs it."""

import json
import os
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor, wait

from conftest import BASE, docker, docker_build
from e2b import Sandbox
from harness import ADMIN, ROOT, until

QUIET = {"HARBOR_TELEMETRY": "0", "LITELLM_LOCAL_MODEL_COST_MAP": "True"}
EXAMPLES = ROOT / "examples/sandboxes/harbor"


def rewards(home, tasks, agent="oracle", attempts=1):
    command = [os.environ["HARBOR"], "run", "--path", tasks, "--env", "e2b", "--agent", agent]
    command += ["--n-attempts", str(attempts), "--n-concurrent", "32", "--jobs-dir", home / agent]
    subprocess.run(command, cwd=home, env=os.environ | QUIET | {"HOME": str(home)}, check=True)
    trials = [json.loads(file.read_text()) for file in (home / agent).glob("*/*/result.json")]
    assert [trial["exception_info"] for trial in trials if trial["exception_info"]] == []
    return [trial["verifier_result"]["rewards"]["reward"] for trial in trials]


def task_with(home, instructions=""):
    """A copy of an example, with more instructions in its Dockerfile."""
    task = shutil.copytree(EXAMPLES / "median", home / "task")
    dockerfile = task / "environment/Dockerfile"
    dockerfile.write_text(dockerfile.read_text().replace("python:3.11-slim", f"{BASE}\nUSER root") + instructions)
    return task


def test_a_trial_has_the_variables_that_docker_gives(fleet, tmp_path):
    task = task_with(tmp_path, 'ENV VENV=/opt/venv\nENV PATH="$VENV/bin:$PATH:/last" WORDS="a b"\n')
    with (task / "tests/test.sh").open("a") as script:
        script.write("env >/logs/verifier/env\n")

    def comparable(text):
        """Removes what may differ: variables that shells set, the host name, and the proxy of the sandbox's own
        network."""
        variables = dict(line.split("=", 1) for line in text.splitlines())
        ignored = {"HOSTNAME", "USER", "LOGNAME", "PWD", "OLDPWD", "SHLVL", "_"}
        return {name: value for name, value in variables.items() if name not in ignored and "PROXY" not in name.upper()}

    assert rewards(tmp_path, task) == [1]
    [seen] = tmp_path.glob("oracle/*/*/verifier/env")
    expected = docker("run", "--rm", "--network", "none", docker_build(task / "environment"), "env")
    assert comparable(seen.read_text()) == comparable(expected)


def test_a_trial_waits_on_a_full_fleet_for_longer_than_a_request_may_take(new_fleet, tmp_path):
    fleet = new_fleet("--sandbox-memory", "1GiB").start_worker("w", "--host-memory", "1200MiB")
    occupant = Sandbox.create(timeout=900)

    def requests_for_a_sandbox():
        return sum(run["name"] == "sandbox" for run in fleet.json("ls", token=ADMIN)) - 1

    with ThreadPoolExecutor() as pool:
        trial = pool.submit(rewards, tmp_path, task_with(tmp_path))
        until("Harbor was refused twice", lambda: wait([trial], timeout=2).done or requests_for_a_sandbox() >= 3)
        occupant.kill()
        assert trial.result() == [1]
    assert fleet.json("sandbox", "ls", token=ADMIN) == []


def test_the_oracle_scores_one_on_two_hosts_and_nothing_is_scored_without_it(two_hosts, tmp_path):
    assert rewards(tmp_path, EXAMPLES, "oracle", attempts=16) == [1] * 32
    assert rewards(tmp_path, EXAMPLES, "nop", attempts=16) == [0] * 32
    assert two_hosts.json("sandbox", "ls", token=ADMIN) == []
    assert two_hosts.hosts_of_sandboxes() == 2
