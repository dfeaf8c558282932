"""From a push to a step's first instruction, with a real Gitea.

push.py BINARY DOCKER IMAGE WORKLOAD DIRECTORY

It prints the address that the coordinator needs as --public-url, and reads the coordinator's own and its directory.
For each line `ours` or `docker` it prints that side's milliseconds, and its kilobytes for a push and for a submit.
"""

import os
import random
import shutil
import subprocess
import sys
import time
from pathlib import Path

from tests.forge.gitea import Gitea, Repository
from tests.forge.relay import Relay

FILES, CHANGED = 10_000, 5
BLOBS = "**/blobs/??/*"

binary, docker, image, workload, folder = sys.argv[1:]
dice, folder = random.Random(1), Path(folder)
words = ["".join(dice.choices("abcdefghijklmnopqrstuvwxyz_", k=dice.randint(2, 12))) for _ in range(3000)]


def files(numbers):
    """Generates files that resemble source code: most are small, and the average size is 6 kB."""

    def text():
        lines = int(dice.lognormvariate(4.4, 1.0)) + 1
        return "".join("    " + " ".join(dice.choices(words, k=5)) + "\n" for _ in range(lines))

    return {f"src/m{n // 500}/p{n // 20}/f{n}.c": text() for n in numbers}


def output(*command, env=None):
    return subprocess.run(command, check=True, capture_output=True, text=True, env=env).stdout


def kilobytes(folder, pattern):
    return sum(file.stat().st_size for file in folder.glob(pattern)) / 1000


def ours(app, deliveries, fleet):
    """Measures Longshore. The time until the webhook arrives is Gitea's alone. A submit uploads only the blobs that the
    coordinator lacks."""
    before = kilobytes(fleet, BLOBS)
    commit = app.push(files(dice.sample(range(FILES), CHANGED)))
    status = app.status(commit)
    assert status["status"] == "success", status
    took = int(output(binary, "logs", status["target_url"].split("/")[-1], "s").split()[0]) - deliveries[-1]
    pushed = kilobytes(fleet, BLOBS)
    output(binary, "submit", "--watch", app.folder / ".longshore/ci.yaml")
    return took / 1e6, pushed - before, kilobytes(fleet, BLOBS) - pushed


def with_docker(app, token):
    clone, began = folder / "clone", time.time_ns()
    output("git", "clone", "--quiet", "--depth", "1", app.url.replace("://", f"://token:{token}@"), clone)
    stamp = output(docker, "run", "--rm", "--network", "none", "--volume", f"{clone}:/src", image, workload, "stamp")
    tree = kilobytes(clone, "src/**/*.c")
    shutil.rmtree(clone)
    return (int(stamp.split()[0]) - began) / 1e6, tree, tree


def main(gitea):
    deliveries = []

    def targets():
        deliveries.append(time.time_ns())
        return [os.environ["LONGSHORE_COORDINATOR"]]

    print(Relay(targets).url, flush=True)
    os.environ["LONGSHORE_COORDINATOR"] = input()
    os.environ["LONGSHORE_STATE"] = str(folder / "client")
    fleet = Path(input())
    app = Repository(gitea, folder, gitea.user("owner"), private=True)
    step = {"name": "s", "image": image, "sources": [{"path": ".", "target": "/src"}], "command": [workload, "stamp"]}
    settings = {".longshore/ci.yaml": {"name": "ci", "on": "push", "steps": [step]}, ".longshoreignore": ".git"}
    app.push(files(range(FILES)) | settings)
    token = gitea.token(app.owner)["sha1"]
    output(binary, "repo", "add", app.url, env=os.environ | {"LONGSHORE_FORGE_TOKEN": token})
    # This first call packs the base archives of the sources. The benchmark's warm-up run then stages them.
    ours(app, deliveries, fleet)
    for side in sys.stdin:
        # Flush to disk, so that neither Longshore nor Docker is slowed down by the other's pending writes.
        os.sync()
        print(*(ours(app, deliveries, fleet) if side.strip() == "ours" else with_docker(app, token)), flush=True)


server = Gitea()
try:
    main(server)
finally:
    server.remove()
