"""Shows a run's link and progress in a notebook, in a terminal or in a log.

A notebook gets plain HTML that is updated in place. Unlike a widget, that needs no extension, and is saved with the
notebook.
"""

import contextlib
import html
import shutil
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Self

# The colours are readable on light and dark themes. The text says the same without them.
COLOURS = {"passed": "#2da44e", "failed": "#e5534b", "infra": "#d29922", "unscored": "#d29922"}
VERDICTS = [*COLOURS, "skipped", "cancelled"]
# The states in which a run has ended.
DONE, CANCELLED = "done", "cancelled"
# How often a line is added to output that is not a terminal.
LOG_INTERVAL_S = 30


@dataclass(frozen=True)
class Progress:
    total: int
    verdicts: dict[str, int]
    state: str
    """What the run is waiting for, or how it has ended. Empty while rows are running."""

    @classmethod
    def of(cls, view: dict[str, Any], name: str) -> Self:
        step = next(step for step in view["steps"] if step["step"] == name)
        rows = step["rows"]
        verdicts = rows["counts"]["verdicts"]
        others = [it for it in view["steps"] if "rows" not in it and it["phase"] not in ("waiting", "settled")]
        if view["outcome"] is not None:
            state = CANCELLED if step["outcome"]["kind"] == "cancelled" else DONE
        elif others and not verdicts:
            state = "waiting for a worker" if others[0]["phase"] == "queued" else f"running {others[0]['step']}"
        else:
            state = "" if verdicts else "waiting for the first result"
        return cls(rows["total"] or 0, verdicts, state)

    @property
    def done(self) -> int:
        return sum(self.verdicts.values())

    @property
    def scored(self) -> int:
        return self.verdicts.get("passed", 0) + self.verdicts.get("failed", 0)

    @property
    def possible_rate(self) -> tuple[float, float] | None:
        """The lowest and the highest pass rate that the `infra` and `unscored` results allow, if there are any."""
        missing = self.verdicts.get("infra", 0) + self.verdicts.get("unscored", 0)
        passed, results = self.verdicts.get("passed", 0), self.scored + missing
        return (passed / results, (passed + missing) / results) if missing else None


class Display:
    """Keeps the state to show. This class shows nothing, and its subclasses draw the state."""

    def __init__(self) -> None:
        self._url = ""
        self._state = ""
        self._progress: Progress | None = None
        # When a result was first seen, and how many there were then.
        self._first: tuple[float, int] | None = None

    def link(self, url: str) -> None:
        self._url = url
        self.status("submitted")

    def status(self, state: str) -> None:
        self._state = state
        self._draw()

    def update(self, progress: Progress) -> None:
        self._progress = progress
        if self._first is None and progress.done:
            self._first = (time.monotonic(), progress.done)
        self.status(progress.state or self._estimate(progress))

    def stop(self) -> None:
        """Removes an activity or an estimate, which would stay on the screen although nothing updates it."""
        if self._state not in (DONE, CANCELLED):
            self.status("no longer followed" if self._url else "stopped")

    def close(self) -> None:
        """Leaves the last state visible."""

    def _draw(self) -> None:
        """Shows the current state."""

    def _estimate(self, progress: Progress) -> str:
        if self._first is None or progress.done <= self._first[1]:
            return "running"
        began, done_then = self._first
        rate = (progress.done - done_then) / max(time.monotonic() - began, 1e-3)
        minutes, seconds = divmod(round((progress.total - progress.done) / rate), 60)
        return f"{rate:.3g} rows/s, {minutes}:{seconds:02} left"

    def _line(self) -> str:
        if (progress := self._progress) is None:
            return self._state
        parts = [f"{progress.done:,}/{progress.total:,} rows"]
        parts += [f"{count:,} {verdict}" for verdict in VERDICTS if (count := progress.verdicts.get(verdict))]
        if progress.scored:
            parts.append(f"pass rate {progress.verdicts.get('passed', 0) / progress.scored:.1%}")
        if possible := progress.possible_rate:
            parts.append(f"possible rate {possible[0]:.1%} to {possible[1]:.1%}")
        return ", ".join([*parts, self._state])


@contextlib.contextmanager
def open_display(is_shown: bool) -> Iterator[Display]:
    ipython = sys.modules.get("IPython")
    if not is_shown or sys.stderr is None:
        display = Display()
    elif ipython and getattr(ipython.get_ipython(), "kernel", None) is not None:
        display = _Notebook(sys.modules["IPython.display"])
    else:
        display = _Terminal() if sys.stderr.isatty() else _Log()
    try:
        yield display
    except BaseException:
        display.stop()
        raise
    finally:
        display.close()


class _Notebook(Display):
    def __init__(self, ipython_display: Any) -> None:
        super().__init__()
        self._handle = ipython_display.DisplayHandle()
        self._shown: dict[str, str] | None = None

    def _draw(self) -> None:
        bundle = {"text/plain": f"{self._url}\n{self._line()}".lstrip(), "text/html": self._html()}
        if bundle != self._shown:
            (self._handle.update if self._shown else self._handle.display)(bundle, raw=True)
            self._shown = bundle

    def _html(self) -> str:
        progress = self._progress or Progress(0, {}, "")
        segments = "".join(
            f'<div style="width:{count / max(progress.total, 1):.2%};background:{colour}"></div>'
            for verdict, colour in COLOURS.items()
            if (count := progress.verdicts.get(verdict))
        )
        bar = (
            f'<div role="progressbar" aria-label="rows" aria-valuenow="{progress.done}" '
            f'aria-valuemax="{progress.total}" style="display:flex;height:8px;max-width:40em;margin:4px 0;'
            f'border-radius:4px;overflow:hidden;background:#8884">{segments}</div>'
        )
        url = html.escape(self._url)
        link = f'<a href="{url}" target="_blank" rel="noopener">Run {url[-8:]}</a>: ' if url else ""
        return f"<div>{link}{html.escape(self._line())}{bar}</div>"


class _Terminal(Display):
    def link(self, url: str) -> None:
        print(f"\r\x1b[Klongshore: {url}", file=sys.stderr)
        super().link(url)

    def close(self) -> None:
        print(f"\r\x1b[K{self._line()}", file=sys.stderr)

    def _draw(self) -> None:
        # A line that wraps cannot be overwritten.
        width = shutil.get_terminal_size().columns - 1
        print(f"\r\x1b[K{self._line()[:width]}", end="", file=sys.stderr, flush=True)


class _Log(Display):
    def __init__(self) -> None:
        super().__init__()
        self._printed_at = time.monotonic()

    def link(self, url: str) -> None:
        print(f"longshore: {url}", file=sys.stderr, flush=True)
        super().link(url)

    def close(self) -> None:
        if self._progress is not None:
            print(self._line(), file=sys.stderr, flush=True)

    def _draw(self) -> None:
        if time.monotonic() - self._printed_at >= LOG_INTERVAL_S:
            self._printed_at = time.monotonic()
            print(self._line(), file=sys.stderr, flush=True)
