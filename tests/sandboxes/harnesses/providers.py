"""What the tests of both providers share: running Harbor, and holding a task until a fault has been injected."""

import json
import os
import shutil
import subprocess
import uuid
from pathlib import Path

from tests.harness import ADMIN, docker, services, until
from tests.harness.environments import environment
from tests.sandboxes.fleet import BASE, containers

HARBOR = environment("sandboxes-harbor") / "bin/harbor"
PROVIDER = "longshore.harbor:LongshoreEnvironment"
QUIET = {"HARBOR_TELEMETRY": "0", "LITELLM_LOCAL_MODEL_COST_MAP": "True"}
FROM_BASE = f"FROM {BASE}\nUSER root\n"
# A command that blocks until `release` is called.
GATE = "mkfifo /tmp/gate && cat /tmp/gate"


def harbor_task(check, solution="true", dockerfile=FROM_BASE, settings=""):
    """The files of a task whose reward is 1 if the command `check` passes."""
    return {
        "task.toml": f'schema_version = "1.4"\n{settings}\n',
        "instruction.md": "Pass the check.\n",
        "environment/Dockerfile": dockerfile,
        "solution/solve.sh": f"#!/bin/bash\n{solution}\n",
        "tests/test.sh": f"#!/bin/bash\nset -x\n{check}\necho $(($? == 0)) >/logs/verifier/reward.txt\n",
    }


def harbor_trials(home, tasks, *flags, environment=PROVIDER, agent="oracle", **variables):
    """Runs Harbor, and returns the results of its trials."""
    jobs = home / "jobs" / uuid.uuid4().hex
    command = [HARBOR, "run", "--path", tasks, "--env", environment, "--agent", agent, "--jobs-dir", jobs]
    env = os.environ | QUIET | {"HOME": str(home)} | variables
    subprocess.run([*command, *map(str, flags)], cwd=home, env=env, check=True)
    return [json.loads(file.read_text()) for file in jobs.glob("*/*/result.json")]


def docker_mode(fleet):
    """The variables with which Harbor's `--env docker` finds the first Engine, and compose."""
    plugins = {"cliPluginsExtraDirs": [str(Path(shutil.which("docker-compose")).parent)]}
    return {
        "DOCKER_HOST": services.engine(),
        "DOCKER_CONFIG": str(fleet.write(".docker", {"config.json": json.dumps(plugins)})),
    }


def reward(trial):
    assert not trial["exception_info"], trial["exception_info"]["exception_traceback"]
    return trial["verifier_result"]["rewards"]["reward"]


def at_gate(fleet, harness):
    """Waits until a sandbox runs `GATE`, and returns its id. `harness` is the future of the harness's run."""

    def find():
        assert not harness.done(), harness.result()
        boxes = [box["sandbox"] for box in fleet.json("sandbox", "ls", token=ADMIN)]
        probe = ["--", "test", "-p", "/tmp/gate"]
        return next((box for box in boxes if fleet.call("sandbox", "exec", box, *probe, token=ADMIN)[0] == 0), None)

    return until("a sandbox waits at the gate", find)


def release(fleet, harness):
    # The harness may remove the sandbox before this command has reported its exit code.
    fleet.call("sandbox", "exec", at_gate(fleet, harness), "--", "sh", "-c", "echo >/tmp/gate", token=ADMIN)


def kill_at_gate(fleet, harness):
    at_gate(fleet, harness)
    docker("kill", *containers(fleet.last_container()))
