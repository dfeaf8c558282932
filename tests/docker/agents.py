"""Runs agents with Docker as their makers document it, and prints what each saw.

agents.py mini|rex IMAGE COUNT
"""

import asyncio
import json
import sys
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier

from minisweagent.agents.default import DefaultAgent
from minisweagent.environments.docker import DockerEnvironment
from minisweagent.models.test_models import DeterministicModel, make_output
from swerex.deployment.docker import DockerDeployment
from swerex.runtime.abstract import BashAction, CreateBashSessionRequest, ReadFileRequest

kind, image, count = sys.argv[1], sys.argv[2], int(sys.argv[3])

# When all containers run, the test gets its turn until it closes the standard input.
halfway = Barrier(count, lambda: (print("halfway", flush=True), sys.stdin.read()), timeout=900)


def mini(number):
    commands = [
        "cat value missing 2>&1",
        f"echo {number} >value",
        "echo COMPLETE_TASK_AND_SUBMIT_FINAL_OUTPUT; git diff",
    ]
    model = DeterministicModel(outputs=[make_output("next", [{"command": it}], cost=0) for it in commands])
    environment = DockerEnvironment(image=image, cwd="/testbed", timeout=300, pull_timeout=900)
    halfway.wait()
    agent = DefaultAgent(model, environment, system_template="Solve it.", instance_template="{{task}}")
    submission = agent.run("Change the value.")["submission"]
    assert f"+{number}" in submission
    return [message["content"] for message in agent.messages]


async def rex(number):
    deployment = DockerDeployment(image=image, port=20000 + number, startup_timeout=900)
    await deployment.start()
    runtime = deployment.runtime
    await runtime.create_session(CreateBashSessionRequest(startup_timeout=300))
    await runtime.run_in_session(BashAction(command=f"cd /testbed; N={number}", timeout=300))
    halfway.wait()
    seen = await runtime.run_in_session(BashAction(command="echo $N | tee value; false", check="silent", timeout=300))
    file = await runtime.read_file(ReadFileRequest(path="/testbed/value"))
    await deployment.stop()
    assert file.content == f"{number}\n"
    return seen.output.strip(), seen.exit_code


with ThreadPoolExecutor(count) as pool:
    results = list(pool.map(mini if kind == "mini" else lambda number: asyncio.run(rex(number)), range(count)))
print("results", json.dumps(results))
