"""Runs one answer on its test cases. The exit code is the verdict, and the share of correct cases is a value."""

import json
import os
import sys
from pathlib import Path

row = json.loads(Path(os.environ["LONGSHORE_ROW"]).read_text())
function = eval(row["answer"])
wrong = [case for case in row["cases"] if function(case["input"]) != case["expected"]]
with open(os.environ["LONGSHORE_OUTPUT"], "a") as output:
    print(f"score={1 - len(wrong) / len(row['cases'])}", file=output)
for case in wrong:
    print(f"{case['input']!r} gives {function(case['input'])!r}, not {case['expected']!r}", file=sys.stderr)
sys.exit(1 if wrong else 0)
