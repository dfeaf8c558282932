"""A light, steady load: each pool runs its pipelines, one after the other."""

import itertools
import json
import threading
from pathlib import Path

from .fleet import Fleet


def writes(name: str, kilobytes: int) -> dict:
    return {"name": name, "snapshot": "always", "run": f"sleep 2; dd if=/dev/zero of=/{name} bs=1000 count={kilobytes}"}


BUILD = [
    writes("configure", 10),
    writes("assets", 2_000),
    {"name": "compile", "from": "configure", "run": "seq 2000; sleep 2"},
    {"name": "link", "from": "compile", "run": "sleep 1"},
]
TEST = [
    {"name": "unit", "matrix": {"shard": [1, 2]}, "run": "seq 500; sleep 5"},
    {"name": "fixtures", "cache": True, "run": "true"},
    {"name": "flaky", "retry": 1, "run": 'test "$LONGSHORE_ATTEMPT" = 2'},
]
PIPELINES = {
    "build": [[*BUILD, writes("package", 12_000)], BUILD],
    "test": [TEST, [*TEST, {"name": "lint", "run": "sleep 1; echo wrong >&2; exit 1"}], TEST],
    "release": [[{"name": "sign", "snapshot": "always", "run": "sleep 5; date >/signed"}]],
}

# Pause between runs, because a client that finds no leader exits at once.
PAUSE_S = 0.5


def pipeline_file(path: Path, pool: str, steps: list[dict]) -> str:
    defaults = {"image": "longshore-test/busybox:latest", "pool": pool, "keep_going": True}
    path.write_text(json.dumps({"name": pool, "defaults": defaults, "steps": steps}))
    return str(path)


class Load:
    def __init__(self, fleet: Fleet) -> None:
        self.fleet, self.stopped = fleet, threading.Event()
        self.threads = [threading.Thread(target=self.submit_forever, args=[pool]) for pool in PIPELINES]
        for thread in self.threads:
            thread.start()

    def submit_forever(self, pool: str) -> None:
        for steps in itertools.cycle(PIPELINES[pool]):
            file = pipeline_file(self.fleet.home / f"{pool}.json", pool, steps)
            client = self.fleet.spawn("submit", "--watch", file)
            while not self.stopped.wait(PAUSE_S) and client.poll() is None:
                pass
            if self.stopped.is_set():
                return

    def close(self) -> None:
        self.stopped.set()
        for thread in self.threads:
            thread.join()
