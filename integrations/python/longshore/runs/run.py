"""A run on the coordinator, and its results."""

import time
import warnings
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Self
from urllib.parse import quote

from ..coordinator import Endpoint
from ..errors import FleetError, PrepareError, UnscoredWarning
from .progress import Display, Progress, open_display
from .session import BRIEF_OUTAGE_S, Session, connect, download
from .summary import Summary
from .values import decode_record

# Its types stay in quotes, or `inspect.signature` would fail in a notebook.
# ruff: noqa: UP037
if TYPE_CHECKING:
    import pandas

# The pause between two looks at a run grows, so that a short batch returns soon and a long one costs little.
POLL_FIRST_S = 0.05
POLL_MAX_S = 0.5
# How many of a failed script's last lines its error quotes.
QUOTED_LINES = 20


class Run:
    """A run with rows, from `batch` or `get_run`. Each method asks the coordinator, so it sees a later retry too."""

    def __init__(self, endpoint: Endpoint, run: str, step: str, frame: "pandas.DataFrame | None" = None) -> None:
        self.id = run
        self.step = step
        """The step whose results are read."""
        self.url = f"{endpoint.api_url}/runs/{run}"
        """The run's page in the web UI."""
        self._endpoint = endpoint
        self._path = f"/v1/runs/{run}"
        self._frame = frame

    def __repr__(self) -> str:
        return f"<Run {self.url}>"

    def to_pandas(self, *, partial: bool = False) -> "pandas.DataFrame":
        """Returns one line for each row and repeat, in the order of the rows.

        `passed` is NA for a row without a score, so its mean is the pass rate. The command's values are the columns
        `values.NAME`, and the row's own fields are `fields.NAME`. If the rows came from a DataFrame, the result has its
        index and its types. `partial` is as for `records`.
        """
        try:
            from .frame import to_frame
        except ModuleNotFoundError as error:
            error.add_note("to_pandas() needs pandas. Install it, or use records(), which needs nothing.")
            raise
        return to_frame(self.records(partial=partial), self._frame)

    def records(self, *, partial: bool = False) -> Iterator[dict[str, Any]]:
        """Yields the records of `longshore results --format jsonl`, and keeps only one in memory at a time.

        While rows are running, this raises `RuntimeError`, unless `partial` asks for the results that exist so far.
        """
        with connect(self._endpoint) as session:
            step = session.get(self._step_path(self.step))
        if step["outcome"] is None and not partial:
            raise RuntimeError(f"run {self.id} has not ended; call wait() first, or pass partial=True")
        return self._read_records(None if partial else step["rows"]["total"])

    def summary(self) -> Summary:
        """Returns the counts and scores of the results so far."""
        with connect(self._endpoint) as session:
            steps = session.get(f"{self._path}/results/summary", step=self.step)["steps"]
        return Summary.from_json(steps[0])

    def log(self, key: str | int, repeat: int = 1) -> str:
        """Returns what the row with this key has printed."""
        with download(self._endpoint, f"{self._path}/logs", step=self._row_name(key, repeat)) as file:
            return file.read().decode(errors="replace")

    def file(self, key: str | int, path: str, repeat: int = 1) -> bytes:
        """Returns one of the files that a row has saved as `outputs`."""
        with download(self._endpoint, f"{self._step_path(self._row_name(key, repeat))}/file", path=path) as file:
            return file.read()

    def wait(self, *, progress: bool = True) -> Self:
        """Waits until the run has ended, and raises the errors of `batch`. An interrupt leaves the run running."""
        with open_display(progress) as display:
            display.link(self.url)
            self._follow(display)
        return self

    def cancel(self) -> None:
        """Asks the coordinator to cancel the run. The rows that have a result keep it."""
        with connect(self._endpoint, BRIEF_OUTAGE_S) as session:
            session.request("POST", f"{self._path}/cancel")

    def _follow(self, display: Display) -> None:
        with connect(self._endpoint) as session:
            pause_s = POLL_FIRST_S
            while True:
                view = session.get(self._path)
                progress = Progress.of(view, self.step)
                display.update(progress)
                if view["outcome"] is not None or view.get("interrupted"):
                    break
                time.sleep(pause_s)
                pause_s = min(pause_s * 1.5, POLL_MAX_S)
            if view["outcome"] is None:
                raise FleetError(f"the process that executed run {self.id} has exited; `longshore retry` continues it")
            if not progress.done:
                self._raise_failed_step(view)
            if unscored := progress.total - progress.scored:
                warnings.warn(self._describe_unscored(session, progress, unscored), UnscoredWarning, stacklevel=3)

    def _raise_failed_step(self, view: dict[str, Any]) -> None:
        for step in view["steps"]:
            outcome = step["outcome"]
            if "rows" in step or step.get("failure_allowed") or outcome["kind"] in ("passed", "cancelled", "skipped"):
                continue
            ending = f"exit code {outcome['exit']}" if "exit" in outcome else outcome["kind"].replace("_", " ")
            message = f"no row has run, because the step `{step['step']}` failed: {outcome.get('reason', ending)}"
            if outcome["kind"] == "infra":
                raise FleetError(f"{message}\n{self.url}")
            with download(self._endpoint, f"{self._path}/logs", step=step["step"], tail=QUOTED_LINES) as log:
                raise PrepareError(f"{message}\n{log.read().decode(errors='replace')}{self.url}")

    def _describe_unscored(self, session: Session, progress: Progress, count: int) -> str:
        message = f"{count} of {progress.total} results have no score, and count neither as passed nor as failed"
        for verdict in ("infra", "unscored"):
            if progress.verdicts.get(verdict):
                for row in session.get(f"{self._step_path(self.step)}/rows", verdict=verdict, limit=1)["rows"]:
                    message += f"; row {row['key']} is {verdict}: {row['reason']}"
        return f"{message}. `longshore retry {self.id}` runs them again."

    def _read_records(self, expected: int | None) -> Iterator[dict[str, Any]]:
        with download(self._endpoint, f"{self._path}/results", step=self.step, format="jsonl") as file:
            # A retry may have started since the step was seen to have ended.
            if expected is not None and (count := sum(1 for _ in file)) != expected:
                raise RuntimeError(f"run {self.id} has {count} of {expected} results; call wait(), and read again")
            file.seek(0)
            yield from map(decode_record, file)

    def _row_name(self, key: str | int, repeat: int) -> str:
        query: dict[str, Any] = {"key": str(key)}
        with connect(self._endpoint) as session:
            while True:
                page = session.get(f"{self._step_path(self.step)}/rows", **query)
                if row := next((row for row in page["rows"] if row["repeat"] == repeat), None):
                    return str(row["name"])
                if page["next_cursor"] is None:
                    raise KeyError(f"no row with the key {str(key)!r} and the repeat {repeat} has begun")
                query["cursor"] = page["next_cursor"]

    def _step_path(self, name: str) -> str:
        return f"{self._path}/steps/{quote(name, safe='')}"
