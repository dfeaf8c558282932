#!/usr/bin/env python3
"""Writes the 164 tasks of HumanEval into data/, beside this file.

    fetch.py          downloads the package human-eval with pip
    fetch.py WHEEL    reads a copy of it

HumanEval is by Mark Chen et al. of OpenAI, "Evaluating Large Language Models Trained on Code" (2021), under the MIT
licence: https://github.com/openai/human-eval
"""

import gzip
import json
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

PACKAGE = "human-eval==1.0.3"
DATA = Path(__file__).parent / "data"


def read(wheel):
    with zipfile.ZipFile(wheel) as package:
        name = next(name for name in package.namelist() if name.endswith("/HumanEval.jsonl.gz"))
        return [json.loads(line) for line in gzip.decompress(package.read(name)).splitlines() if line]


def download():
    with tempfile.TemporaryDirectory() as directory:
        pip = [sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--only-binary=:all:"]
        subprocess.run([*pip, "--dest", directory, PACKAGE], check=True)
        return read(next(Path(directory).glob("*.whl")))


def write(name, values):
    (DATA / name).parent.mkdir(parents=True, exist_ok=True)
    (DATA / name).write_text("".join(json.dumps(value) + "\n" for value in values))


def row(task):
    """What the model may see, and a field to group the results by."""
    length = "long" if len(task["prompt"]) > 400 else "short"
    return {"task_id": task["task_id"], "entry_point": task["entry_point"], "length": length, "prompt": task["prompt"]}


tasks = read(sys.argv[1]) if len(sys.argv) > 1 else download()
write("tasks.jsonl", map(row, tasks))
write("model/solutions.json", [{task["task_id"]: task["canonical_solution"] for task in tasks}])
write("hidden/tests.json", [{task["task_id"]: task["test"] for task in tasks}])
print(f"{len(tasks)} tasks in {DATA}")
