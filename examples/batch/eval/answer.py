"""Answers one task, into solution.py. Replace `complete` with a call to your model."""

import json
import os
from pathlib import Path


def complete(task):
    """A stand-in for a model: it knows the right answers, and withholds some."""
    number, repeat = int(task["task_id"].split("/")[1]), int(os.environ["LONGSHORE_REPEAT"])
    is_right = {
        "right": True,
        "broken": number % 3 != 0,
        "sampled": repeat <= number % 4,
    }[os.environ["MODEL"]]
    solutions = json.loads(Path("/model/solutions.json").read_text())
    return solutions[task["task_id"]] if is_right else "    return None\n"


task = json.loads(Path(os.environ["LONGSHORE_ROW"]).read_text())
completion = complete(task)
Path("solution.py").write_text(task["prompt"] + completion)
with open(os.environ["LONGSHORE_OUTPUT"], "a") as values:
    print(f"lines={len(completion.splitlines())}", file=values)
