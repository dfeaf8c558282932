"""Finds an earlier run."""

import re
import uuid

from ..coordinator import Endpoint
from ..errors import RefusedError
from .run import Run
from .session import BRIEF_OUTAGE_S, Session, connect

# The same as in the command line: how many runs are searched, and how many digits a short id has at least.
SEARCHED_MAX = 1000
DIGITS_MIN = 4


def get_run(
    run: str = "last", step: str | None = None, *, coordinator: str | None = None, token: str | None = None
) -> Run:
    """Returns a run that has rows, whether Python or the command line has started it. The run may still be running.

    Args:
        run: The run's id, its short id, or `"last"`.
        step: The step whose results are read. It is required if several steps have rows.
        coordinator, token: As for `batch`.
    """
    endpoint = Endpoint.for_runs(coordinator, token)
    with connect(endpoint, BRIEF_OUTAGE_S) as session:
        view = session.get(f"/v1/runs/{_id_of(session, run)}")
    names = [it["step"] for it in view["steps"] if "rows" in it]
    if not names:
        raise ValueError(f"run {view['run']} has no step with rows")
    if step not in names and (step is not None or len(names) > 1):
        raise ValueError(f"choose a step with rows, by passing one of {', '.join(map(repr, names))} as `step`")
    return Run(endpoint, view["run"], step or names[0])


def _id_of(session: Session, name: str) -> str:
    digits = name.replace("-", "").lower()
    if re.fullmatch("[0-9a-f]{32}", digits):
        return str(uuid.UUID(digits))
    if name == "last":
        found = [it["run"] for it in session.get("/v1/runs", limit=1, sandboxes=False)["runs"]]
    elif len(digits) >= DIGITS_MIN:
        ids = [uuid.UUID(it["run"]) for it in session.get("/v1/runs", limit=SEARCHED_MAX, search=digits[:8])["runs"]]
        found = [str(it) for it in ids if it.hex.startswith(digits)] or [
            str(it) for it in ids if it.hex.endswith(digits)
        ]
    else:
        found = []
    if not found:
        raise RefusedError(f"there is no run {name!r}", 404)
    if len(found) > 1:
        raise ValueError(f"{name!r} matches {len(found)} runs; give the id of one, such as {found[0]}")
    return str(found[0])
