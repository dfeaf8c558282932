"""The checker that every fleet ends with. tests/src/check.rs checks the same guarantees for the tests in Rust.

A run and each of its steps have settled once, each data row has one result, no log line is missing, and a worker that
was asked to stop has left no container. Runs that are still open, such as those of sandboxes, are left out.
"""

import json
import re
import signal
import sqlite3
import subprocess
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote

import requests
from requests.adapters import BaseAdapter, HTTPAdapter, Retry

from .wait import TIMEOUT_S, until

# Some tests make thousands of runs, steps or rows. The checker looks at this many of each, so that it stays quick.
RUNS_MAX, STEPS_MAX, ROWS_MAX = 100, 200, 20
# After a restart of Postgres, each connection in a coordinator's pool fails one request.
RETRIES = Retry(total=20, connect=0, read=0, status_forcelist=[500])


@dataclass
class Member:
    """A process of Longshore, and how it was started."""

    process: subprocess.Popen
    args: list[str]
    env: dict[str, str]
    directory: Path

    def setting(self, flag: str, variable: str) -> str | None:
        return self.args[self.args.index(flag) + 1] if flag in self.args else self.env.get(variable)

    def address(self) -> str | None:
        """Where a coordinator or `up` listens."""
        return self.has_printed(r"(?:listens on |^)(https?://\S+)\n")

    def has_printed(self, pattern: str) -> str | None:
        found = re.search(pattern, self.process.log.read_text(errors="replace"), re.MULTILINE)
        return found and found[1]

    def ask_database(self, query: str) -> list[str]:
        if url := self.setting("--database", "LONGSHORE_DATABASE"):
            return subprocess.check_output([*psql(url), query], text=True).splitlines()
        # `longshore up` also shows the runs of `longshore run`, each of which has a database of its own.
        for file in (self.directory / self.setting("--state", "LONGSHORE_STATE")).glob("**/*.db"):
            with closing(sqlite3.connect(f"{file.as_uri()}?mode=ro", uri=True)) as database:
                has_journal = database.execute("SELECT 1 FROM sqlite_master WHERE name = 'journal'").fetchone()
                if has_journal and (rows := database.execute(query).fetchall()):
                    return [value for (value,) in rows]
        return []


def psql(url: str) -> list[str]:
    """A command that takes a query as its last argument, and prints a line for each row."""
    return ["psql", url, "--tuples-only", "--no-align", "--command"]


def sqlite(file: Path | str) -> list[str]:
    """The same as `psql`, for a database that this process cannot open."""
    return ["sqlite3", "-readonly", "-cmd", ".timeout 60000", str(file)]


def check_and_stop(members: list[Member], stop: Callable[[], None]) -> None:
    """Checks the runs of the coordinator that still runs, calls `stop`, and checks what the workers have left."""
    alive = [member for member in members if member.process.poll() is None]
    coordinators = [member for member in alive if member.args[0] in ("coordinator", "up")]
    ready = [member for member in alive if member.args[0] == "worker" and member.has_printed("(: ready)")]
    workers = {member.has_printed(r"ready \(id (\w+)"): member for member in ready}
    try:
        if not coordinators:
            return
        last = coordinators[-1]
        coordinator = Coordinator(last.address(), last.env.get("LONGSHORE_TOKEN"), last.ask_database)
        is_idle = coordinator.check_runs()
        if last.args[0] == "up":
            workers |= {it["worker"]: last for it in coordinator.get("/v1/workers").json()["workers"]}
    finally:
        stop()
    for worker, member in workers.items():
        assert worker, f"the worker has not printed its id; see {member.process.log}"
        # A worker leaves the containers of open runs to its successor (P10).
        if is_idle and member.process.returncode != -signal.SIGKILL:
            check_no_container_left(worker, member)


def check_no_container_left(worker: str, member: Member) -> None:
    command = ["docker", "--host", member.setting("--docker", "DOCKER_HOST"), "ps", "--all", "--format", "{{.Names}}"]
    # The list is empty if the test has stopped that Engine.
    names = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False).stdout.split()
    left = [name for name in names if name.startswith(f"longshore.{worker}.")]
    assert left == [], f"the worker was terminated and has left containers; see {member.process.log}"


class OwnAddress(HTTPAdapter):
    """Connects from an address that no test has had locked out for guessing tokens."""

    def init_poolmanager(self, *arguments: object, **settings: object) -> None:
        super().init_poolmanager(*arguments, source_address=("127.0.0.99", 0), **settings)


class Coordinator:
    """A coordinator, wherever it runs. `ask_database` answers a query for one column."""

    def __init__(
        self, url: str, token: str | None, ask_database: Callable[[str], list[str]], route: BaseAdapter | None = None
    ) -> None:
        self.url, self.ask_database, self.http = url, ask_database, requests.Session()
        self.http.mount(url, route or OwnAddress(max_retries=RETRIES))
        if token:
            self.http.headers["Authorization"] = f"Bearer {token}"

    def get(self, path: str, **query: object) -> requests.Response:
        # The address is that of our own process, whose certificate names other hosts.
        return self.http.get(self.url + path, params=query, timeout=TIMEOUT_S, verify=False)

    def check_runs(self) -> bool:
        """Checks the newest runs. Returns whether all runs have settled."""
        for listed in self.runs(limit=RUNS_MAX):
            if listed["outcome"]:
                self.check_run(listed["run"])
        return not self.runs(state="open", limit=1)

    def runs(self, **query: object) -> list[dict]:
        answer = self.get("/v1/runs", tenant="*", **query)
        assert answer.ok and not answer.json().get("warnings"), answer.text
        return answer.json()["runs"]

    def check_run(self, run: str) -> None:
        try:
            view = self.get(f"/v1/runs/{run}").json()
            check_settled_once(view, self.journal(run))
            for step in view["steps"][:STEPS_MAX]:
                for own in [step, *self.rows_of(run, step)]:
                    self.check_logs(run, own)
        except AssertionError, KeyError:
            # The cleanup may have deleted the run meanwhile.
            if self.get(f"/v1/runs/{run}").status_code != 404:
                raise

    def rows_of(self, run: str, step: dict) -> list[dict]:
        """Checks that each row of a step has one result. Returns the first of the rows that have begun."""
        total = (step.get("rows") or {}).get("total")
        if total is None:
            return []
        lines = self.get(f"/v1/runs/{run}/results", step=step["step"], format="jsonl").content
        # Some tests have numbers with more digits than Python converts.
        records = [json.loads(line, parse_int=float) for line in lines.splitlines()]
        assert len(records) == len({record["name"] for record in records}) == total, f"results of {step['step']}"
        begun = [record["name"] for record in records if record["attempts"]][:ROWS_MAX]
        return [self.step(run, name) for name in begun]

    def step(self, run: str, name: str) -> dict:
        return self.get(f"/v1/runs/{run}/steps/{quote(name, safe='')}").json()

    def check_logs(self, run: str, step: dict) -> None:
        """Checks that the store has every byte that an attempt's worker has counted."""
        name = step["step"]
        if not all(attempt["log_closed"] for attempt in step["attempts"]):
            until(
                f"the logs of {name} are closed", lambda: all(a["log_closed"] for a in self.step(run, name)["attempts"])
            )
        for attempt in step["attempts"]:
            if counted := attempt.get("output"):
                log = self.get(f"/v1/runs/{run}/logs", step=name, attempt=attempt["attempt"]).content
                assert len(log) == counted["stdout"] + counted["stderr"], f"bytes of {name} in {run}"

    def journal(self, run: str) -> list[dict]:
        """A run's journal entries, read directly from the database."""
        entries = self.ask_database(f"SELECT entry FROM journal WHERE run = '{run}' ORDER BY seq")
        return [json.loads(entry) for entry in entries]


def check_settled_once(view: dict, journal: list[dict]) -> None:
    """A run and a step settle once, and once more for each `retry` of a user."""
    counts = Counter((entry["type"], entry.get("execution")) for entry in journal)
    retries = Counter(step for entry in journal if entry["type"] == "retry_asked" for step in entry["steps"])
    assert counts["run_settled", None] == 1 + view.get("retries", 0), view["run"]
    for step in view["steps"]:
        name = f"{step['step']} in {view['run']}"
        assert (step["phase"], counts["settled", step["execution"]]) == ("settled", 1 + retries[step["execution"]]), (
            name
        )
        # A step that stands for instances or rows has no attempt.
        if step["outcome"]["kind"] == "passed" and step["attempts"]:
            assert step["attempts"][-1]["outcome"]["kind"] == "passed", name
