"""Runs the hidden tests of one task against solution.py. The exit code is the verdict."""

import json
import os
import sys
from pathlib import Path

task = json.loads(Path(os.environ["LONGSHORE_ROW"]).read_text())
tests = json.loads(Path("/hidden/tests.json").read_text())[task["task_id"]]
names = {}
try:
    exec(compile(Path("solution.py").read_text(), "solution.py", "exec"), names)
    exec(compile(tests, "tests", "exec"), names)
    names["check"](names[task["entry_point"]])
except SystemExit:
    sys.exit("the solution exited before its tests had ended")
