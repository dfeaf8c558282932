"""Submits a batch."""

import contextlib
import datetime
import math
import os
import tarfile
import tempfile
import uuid
import warnings
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Literal

import httpx

from ..coordinator import TIMEOUT, Endpoint
from ..errors import FleetError, RefusedError
from .data_file import Data, data_of
from .pipeline import ROWS_STEP, PipelineText, Settings
from .progress import CANCELLED, Display, open_display
from .rows import frame_fields, is_frame
from .run import Run
from .session import BRIEF_OUTAGE_S, connect
from .sources import add_source

# The coordinator checks every row before it answers, and plans only two files at a time.
SUBMIT_TIMEOUT = httpx.Timeout(3600, connect=TIMEOUT.connect)

Source = str | Mapping[str, str] | Mapping[Path, str]


def batch(
    rows: Iterable[Any] | str | os.PathLike[str],
    command: str | Sequence[str],
    *,
    image: str,
    source: Source | None = None,
    prepare: str | None = None,
    key: str | None = None,
    samples: bool = False,
    columns: Sequence[str] = (),
    entries: Literal["rows", "columns"] | None = None,
    repeat: int | None = None,
    parallel: int | None = None,
    retry: int | None = None,
    cache: bool = False,
    env: Mapping[str, str] | None = None,
    secrets: Sequence[str] = (),
    datasets: Sequence[str] | Mapping[str, str] = (),
    outputs: Sequence[str] = (),
    workdir: str | None = None,
    user: str | None = None,
    fresh: bool = False,
    timeout: str | float | datetime.timedelta | None = None,
    memory: str | None = None,
    cpus: float | str | None = None,
    disk: str | None = None,
    gpus: int | str | None = None,
    network: Literal["none", "internet", "bridge"] | list[str] | None = None,
    pool: str | None = None,
    name: str | None = None,
    labels: Mapping[str, str] | None = None,
    coordinator: str | None = None,
    token: str | None = None,
    wait: bool = True,
    progress: bool = True,
) -> Run:
    """Runs a command for each row, each time on a clean copy of the container's files, and waits for the results.

    The command finds its row as JSON in the file `$LONGSHORE_ROW`. A row passes if the command exits with 0. Lines of
    `NAME=VALUE` that the command appends to the file `$LONGSHORE_OUTPUT` are the row's values. An interrupt cancels the
    run. An argument that is not described here means the same as the flag of `longshore batch`.

    Args:
        rows: A pandas DataFrame, a Hugging Face data set, an Arrow table, a dict of columns, any iterable of dicts,
            dataclasses, named tuples or pydantic models, or the path of a data file or of its shards.
        command: A shell script, or a program and its arguments. Arguments may contain `${{ row.FIELD }}`.
        image: The image that the command runs in.
        source: Directories to copy into the container: `"eval:/eval"` or `{"eval": "/eval"}`.
        prepare: A shell script that runs once. Each row starts from its files.
        key: The field that identifies a row. The default is the row's number, from 1.
        repeat: How many times each row runs.
        datasets: Shared data sets to mount: their names, for `/data/NAME`, or a dict from names to paths.
        timeout: The time limit for one row, in seconds, as a `timedelta`, or as a text such as `"10m"`.
        network: `"internet"`, `"bridge"`, or a list of the hosts that may be reached. By default there is none.
        coordinator: The default is `$LONGSHORE_COORDINATOR`, the fleet of `longshore login`, or `longshore up`.
        token: The default is `$LONGSHORE_TOKEN`, or the token that `longshore login` has saved for this address.
        wait: `False` returns as soon as the run is submitted.
        progress: `False` shows neither the link nor the progress.

    Raises:
        TypeError, ValueError: A row cannot be written as JSON. Nothing has been submitted.
        RefusedError: The coordinator has refused the arguments, the rows or the token.
        PrepareError: The `prepare` script has failed.
        FleetError: The coordinator does not answer, or the fleet could not run the `prepare` script.
    """
    if not command:
        raise ValueError("the command is empty")
    directories = _directories(source)
    frame = frame_fields(rows) if is_frame(rows) else None
    data = data_of(rows if frame is None else frame)
    for_each = {"file": data.name, "key": key, "samples": samples or None, "repeat": repeat, "parallel": parallel}
    layout = {"columns": _texts("columns", columns), "entries": entries}
    settings = Settings(
        image=image,
        sources=[{"path": path, "target": target} for path, (_, target) in directories.items()],
        prepare=prepare,
        env={variable: _text(f"env[{variable!r}]", value) for variable, value in (env or {}).items()},
        shared={
            "secrets": _texts("secrets", secrets),
            "datasets": (
                [{"name": name, "path": path} for name, path in datasets.items()]
                if isinstance(datasets, Mapping)
                else _texts("datasets", datasets)
            ),
            "workdir": workdir,
            "user": user,
            "network": network if isinstance(network, str | None) else {"allow": _texts("network", network)},
            "pool": pool,
            "cache": cache or None,
        },
        of_rows={
            **({"run": command} if isinstance(command, str) else {"command": _texts("command", command)}),
            "outputs": _texts("outputs", outputs),
            "timeout": timeout if isinstance(timeout, str | None) else _duration(timeout),
            "retry": retry,
            "fresh": fresh or None,
            "for_each": for_each | layout | {"min_passed": "0%"},
            "resources": {"memory": memory, "cpus": cpus, "disk": disk, "gpus": gpus},
        },
    )
    pipeline = PipelineText(settings)
    endpoint = Endpoint.for_runs(coordinator, token)
    # Report a wrong address or token before a large data set is read.
    with connect(endpoint, BRIEF_OUTAGE_S) as session:
        session.get("/v1/runs", limit=1)

    run = Run(endpoint, str(uuid.uuid7()), ROWS_STEP, frame)
    with open_display(progress) as display:
        archive = _upload(endpoint, data, directories, display)
        query = {"run": run.id, "archive": archive, "label": [f"{k}={v}" for k, v in (labels or {}).items()]}
        with _cancelled_by_interrupt(run, display):
            _submit(endpoint, pipeline, data, query | ({} if name is None else {"name": name}))
            display.link(run.url)
            if wait:
                run._follow(display)
    return run


def _upload(endpoint: Endpoint, data: Data, directories: dict[str, tuple[Path, str]], display: Display) -> str:
    display.status("reading the rows")
    with tempfile.TemporaryFile() as archive:
        with tarfile.open(fileobj=archive, mode="w") as tar:
            data.add_to(tar)
            for name, (directory, _) in directories.items():
                add_source(tar, name, directory)
        display.status("uploading")
        with connect(endpoint) as session:
            return session.upload(archive)


def _submit(endpoint: Endpoint, pipeline: PipelineText, data: Data, query: dict[str, Any]) -> None:
    """The run's id is in the query, so a request that is repeated after an outage starts no second run."""
    with connect(endpoint) as session:
        try:
            request = {"params": query, "content": pipeline.encode(), "timeout": SUBMIT_TIMEOUT}
            submitted = session.request("POST", "/v1/pipelines", **request)
        except RefusedError as error:
            raise RefusedError(data.explain(pipeline.explain(str(error))), error.code) from None
    for warning in submitted.get("warnings", []):
        if not data.hides(warning):
            warnings.warn(data.explain(pipeline.explain(warning)), stacklevel=3)


@contextlib.contextmanager
def _cancelled_by_interrupt(run: Run, display: Display) -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt as interrupt:
        try:
            run.cancel()
        except (FleetError, RefusedError) as error:
            is_unknown = isinstance(error, RefusedError) and error.code == httpx.codes.NOT_FOUND
            reason = "the coordinator has not accepted it so far" if is_unknown else error
            interrupt.add_note(f"Run {run.id} could not be cancelled: {reason}")
        else:
            display.status(CANCELLED)
            interrupt.add_note(f'The run is cancelled. longshore.get_run("{run.id}") has the results so far.')
        raise


def _directories(source: Source | None) -> dict[str, tuple[Path, str]]:
    """Each source's directory and target, by the directory's name in the archive."""
    if isinstance(source, str) and source.rfind(":/") > 0:
        at = source.rfind(":/")
        source = {source[:at]: source[at + 1 :]}
    if not isinstance(source, Mapping | None):
        raise ValueError(f'source must name a directory and an absolute target, such as ".:/src", not {source!r}')
    directories: dict[str, tuple[Path, str]] = {}
    for written, target in (source or {}).items():
        directory = Path(written).expanduser().resolve()
        if not directory.is_dir():
            raise NotADirectoryError(f"source: {directory} is not a directory")
        directories[f"source-{len(directories) + 1}"] = (directory, _text("source", target))
    return directories


def _duration(timeout: float | datetime.timedelta) -> str:
    seconds = timeout.total_seconds() if isinstance(timeout, datetime.timedelta) else float(timeout)
    if not 0 < seconds < math.inf:
        raise ValueError(f"timeout: {timeout!r} must be a positive number of seconds")
    # Coordinators before 0.5.0 know only whole seconds.
    return f"{seconds:.0f}s" if seconds.is_integer() else f"{seconds:.3f}s"


def _texts(argument: str, values: Sequence[str]) -> list[str]:
    """A single string is one item, and not a sequence of letters."""
    return [values] if isinstance(values, str) else [_text(argument, value) for value in values]


def _text(argument: str, value: object) -> str:
    text = os.fspath(value) if isinstance(value, os.PathLike) else value
    if not isinstance(text, str):
        raise TypeError(f"{argument}: {value!r} must be a string")
    return text
