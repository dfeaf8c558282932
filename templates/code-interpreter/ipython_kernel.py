"""The process of a Python context: ipykernel, with per-call variables and the result formats of E2B.

This file imports none of its neighbours, because they would shadow the user's modules of the same names.
"""

import asyncio
import io
import json
import os
import signal
import sys
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from ipykernel.ipkernel import IPythonKernel
from ipykernel.kernelapp import IPKernelApp
from traitlets.config import Config

# Looking at a large data frame must not copy all of it to the client.
DATA_CELLS_MAX = 100_000


class InterpreterKernel(IPythonKernel):  # type: ignore[misc]
    async def do_execute(self, *, cell_meta: dict[str, Any], **request: Any) -> Any:
        # ipykernel's handler for SIGINT does not wake the event loop, so a top-level `await` would not be interrupted.
        # Once asyncio handles any signal, every signal wakes the loop.
        asyncio.get_running_loop().add_signal_handler(signal.SIGURG, lambda: None)
        with environment(cell_meta["variables"]):
            reply = await super().do_execute(**request)
        # IPython publishes only errors that have a traceback. An unknown magic command has none.
        if reply["status"] == "error" and not reply["traceback"]:
            self.send_response(self.iopub_socket, "error", reply)
        return reply


@contextmanager
def environment(variables: dict[str, str]) -> Iterator[None]:
    previous = {name: os.environ[name] for name in variables if name in os.environ}
    try:
        os.environ.update(variables)
        yield
    finally:
        for name in variables:
            os.environ.pop(name, None)
        os.environ.update(previous)


def format_text(text: str, printer: Any, _is_cycle: bool) -> None:
    """A string has quotes only inside another value."""
    printer.text(text if len(printer.stack) == 1 else repr(text))


def format_json(value: object) -> Any:
    with suppress(TypeError, ValueError, AttributeError, RecursionError):
        # NumPy's arrays and numbers have `tolist`.
        return json.loads(json.dumps(value, allow_nan=False, default=lambda item: item.tolist()))
    return None


def format_data_frame(frame: Any) -> dict[str, Any] | None:
    if frame.size > DATA_CELLS_MAX:
        return None
    options = {"orient": "values", "date_format": "iso", "double_precision": 15, "default_handler": str}
    with suppress(TypeError, ValueError, OverflowError):
        columns = {str(name): json.loads(column.to_json(**options)) for name, column in frame.items()}
        return {"application/vnd.longshore.columns+json": columns}
    return None


def add_formats(display: Any) -> None:
    display.formatters["text/plain"].for_type(str, format_text)
    for container in (dict, list):
        display.formatters["application/json"].for_type(container, format_json)
    # Registering by name avoids the import. The module's name differs between pandas 3 and 2.
    for module in ("pandas", "pandas.core.frame"):
        display.mimebundle_formatter.for_type_by_name(module, "DataFrame", format_data_frame)


def main() -> None:
    sys.path.remove(os.path.dirname(__file__))
    config = Config()
    config.HistoryManager.enabled = False
    config.InteractiveShell.colors = "nocolor"
    config.InteractiveShell.display_page = True
    config.PlainTextFormatter.max_seq_length = 0
    # The server reads stdout and stderr from pipes. ipykernel's own capture has no backpressure, and can deliver the
    # output of a subprocess after the call has ended.
    app = IPKernelApp.instance(config=config, kernel_class=InterpreterKernel, outstream_class=None)
    app.initialize()
    for stream in (sys.stdout, sys.stderr):
        assert isinstance(stream, io.TextIOWrapper)
        stream.reconfigure(encoding="utf-8", line_buffering=True, write_through=False)
    # ipykernel sets these for notebooks. Here a program reads the output.
    for name in ("FORCE_COLOR", "CLICOLOR", "CLICOLOR_FORCE"):
        os.environ.pop(name, None)
    # IPython's own `exit()` would let the code continue, and end the kernel during the next call.
    app.shell.push({"exit": sys.exit, "quit": sys.exit}, interactive=False)
    warnings.filterwarnings("ignore", "To exit: use")
    add_formats(app.shell.display_formatter)
    app.start()


if __name__ == "__main__":
    main()
