"""32 samples that each leave a file in a sandbox of their own.

inspect eval sums.py --sandbox longshore --model mockllm/model --max-samples 32
"""

from inspect_ai import Task, task
from inspect_ai.dataset import Sample
from inspect_ai.scorer import CORRECT, INCORRECT, Score, Scorer, Target, accuracy, scorer
from inspect_ai.solver import Generate, Solver, TaskState, solver
from inspect_ai.util import sandbox


@solver
def known_solution() -> Solver:
    """It stands where an agent with the tool `bash()` would."""

    async def solve(state: TaskState, generate: Generate) -> TaskState:
        await sandbox().write_file("solve.py", f"print(sum(range({state.sample_id} + 1)))")
        await sandbox().exec(["bash", "-c", "python solve.py >answer"])
        return state

    return solve


@scorer(metrics=[accuracy()])
def checked() -> Scorer:
    async def score(state: TaskState, target: Target) -> Score:
        result = await sandbox().exec(["python", "/checks/check.py", str(state.sample_id)], timeout=60)
        return Score(value=CORRECT if result.success else INCORRECT)

    return score


@task
def sums(solve: bool = True) -> Task:
    samples = [Sample(f"Write the sum of the numbers up to {n} to the file `answer`.", id=n) for n in range(1, 33)]
    return Task(samples, solver=[known_solution()] if solve else [], scorer=checked())
