"""From a push to the end of a workflow, on the fleet and with Gitea's own runner.

For each line `ours` or `gitea` it prints that side's seconds, and the MB from the index: ours, or the first run's.
"""

import contextlib
import json
import os
import random
import subprocess
import sys
import time
from pathlib import Path

from harness import host_image
from workflows import CACHE, HOST, IMAGE, App, Files, RunnerFleet, action, add_address, job, start_gitea, workflow

PACKAGES = CACHE / "bench-packages"
folder = Path(sys.argv[1])


def start_runner(app, fleet):
    config = {"runner": {"labels": [f"small:docker://{IMAGE}"]}, "container": {"network": "host"}}
    config |= {"cache": {"dir": str(folder / "cache"), "host": HOST}, "host": {"workdir_parent": str(folder / "act")}}
    (folder / "config.yaml").write_text(json.dumps(config))
    program = [CACHE / "bin/gitea-runner", "--config", "config.yaml"]
    token = app.api("POST", "/actions/runners/registration-token")["token"]
    how = {"cwd": folder, "env": fleet.env, "stdin": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    subprocess.run(
        [*program, "register", "--no-interactive", "--instance", app.gitea.url, "--token", token], check=True, **how
    )
    fleet.processes.append(subprocess.Popen([*program, "daemon"], **how))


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
    start_runner(apps["gitea"], fleet)
    cold_mb = max(measure(app, fleet, index)[1] for app in apps.values())
    for side in map(str.strip, sys.stdin):
        seconds, megabytes = measure(apps[side], fleet, index)
        print(seconds, megabytes if side == "ours" else cold_mb, file=figures)
