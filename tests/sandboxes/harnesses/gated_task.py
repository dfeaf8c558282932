"""An Inspect task that blocks in a command, so that test_inspect.py can kill its sandbox."""

import contextlib

from inspect_ai import Task, task
from inspect_ai.dataset import Sample
from inspect_ai.model import ModelOutput, execute_tools
from inspect_ai.scorer import includes
from inspect_ai.solver import solver
from inspect_ai.tool import bash


@solver
def call_tool(command, catches_everything):
    async def solve(state, generate):
        call = ModelOutput.for_tool_call("mock", "bash", {"command": f"{command} && echo passed"})
        with contextlib.suppress(*([Exception] if catches_everything else [])):
            result = await execute_tools([call.message], [bash()])
            state.output = ModelOutput.from_content("mock", result.messages[0].text)
        return state

    return solve


@task
def gated(command, catches_everything):
    return Task([Sample("Pass.", target="passed")], solver=call_tool(command, catches_everything), scorer=includes())
