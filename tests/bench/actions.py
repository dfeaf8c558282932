"""From a push to the end of a workflow, on the fleet and with Gitea's own runner.

For each line `ours` or `gitea` it prints that side's seconds, and the MB from the index: ours, or the first run's.
"""

import contextlib
import os
import random
import sys
import time
from pathlib import Path

from tests.harness import CACHE, host_image, services
from tests.runners.workflows import HOST, App, Files, RunnerFleet, action, add_address, job, start_gitea, workflow

PACKAGES = CACHE / "bench-packages"
folder = Path(sys.argv[1])


def measure(app, fleet, index):
    pip = {"name": "pip", "path": "~/.cache/pip"}
    steps = [
        action("checkout"),
        action("restore", **pip),
        f"pip install --user --no-deps --no-compile --disable-pip-version-check --trusted-host {HOST} -r locked.txt",
        "python test.py",
        action("save", **pip) | {"if": "steps.restore.outputs.result == ''"},
    ]
    locked = "".join(f"{index.url}/{wheel.relative_to(PACKAGES)}\n" for wheel in PACKAGES.glob("*/*.whl"))
    test = f"import numpy\nassert numpy.isfinite({time.time()})"
    app.commit({"locked.txt": locked, "test.py": test} | workflow(test=job(*steps)))
    index.asked.clear()
    os.sync()
    # A push comes at any point between two polls of a runner.
    time.sleep(random.uniform(0, 5))
    began = time.monotonic()
    app.passes(None)
    took = time.monotonic() - began
    fleet.await_rest()
    return took, sum((PACKAGES / path[1:]).stat().st_size for path in index.asked) / 1e6


with contextlib.ExitStack() as stack:
    # Only figures may reach the benchmark, whatever the programs print.
    figures = stack.enter_context(os.fdopen(os.dup(1), "w", buffering=1))
    os.dup2(2, 1)
    stack.callback(services.stop, keeps_logs=False)
    add_address()
    host_image("runner")
    gitea = start_gitea(folder)
    stack.callback(gitea.remove)
    fleet = RunnerFleet(folder).start_worker()
    stack.callback(fleet.stop)
    index = stack.enter_context(Files(PACKAGES))
    apps = {side: App(gitea, folder, gitea.user(side)) for side in ["ours", "gitea"]}
    for app in apps.values():
        app.begin()
    fleet.connect(apps["ours"], "--runners", "--warm-for-forks")
    apps["gitea"].start_plain_runner(fleet, folder)
    cold_mb = max(measure(app, fleet, index)[1] for app in apps.values())
    for side in map(str.strip, sys.stdin):
        seconds, megabytes = measure(apps[side], fleet, index)
        print(seconds, megabytes if side == "ours" else cold_mb, file=figures)
