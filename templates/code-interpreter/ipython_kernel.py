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
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, TextIO

from ipykernel.displayhook import ZMQShellDisplayHook
from ipykernel.ipkernel import IPythonKernel
from ipykernel.kernelapp import IPKernelApp
from ipykernel.zmqshell import ZMQInteractiveShell
from jupyter_client.jsonutil import json_clean, json_default
from traitlets.config import Config

# Looking at a large data frame must not copy all of it to the client.
DATA_CELLS_MAX = 100_000


class StandardStream:
    """ipykernel flushes `sys.stdout` and `sys.stderr` before it publishes a result, an error or the end of a call. If
    code has closed or broken one of them, that message would never be sent."""

    def __init__(self, name: str, descriptor: int, errors: str) -> None:
        self._name = name
        self._descriptor = descriptor
        self._errors = errors
        self._pipe = os.dup(descriptor)

    def open(self) -> TextIO:
        return open(self._descriptor, "w", buffering=1, encoding="utf-8", errors=self._errors, closefd=False)

    def repair(self) -> None:
        """A redirection that works is kept, as in a notebook."""
        try:
            os.fstat(self._descriptor)
        except OSError:
            os.dup2(self._pipe, self._descriptor)
        for name in (self._name, f"__{self._name}__"):
            try:
                stream = getattr(sys, name)
                stream.flush()
                stream.write = stream.write  # IPython replaces this method during each call.
            except Exception:  # noqa: BLE001 - the stream can be any object of the user's
                setattr(sys, name, self.open())


STREAMS = [StandardStream("stdout", 1, "strict"), StandardStream("stderr", 2, "backslashreplace")]


def repair_streams() -> None:
    for stream in STREAMS:
        stream.repair()


class ResultHook(ZMQShellDisplayHook):  # type: ignore[misc]
    def finish_displayhook(self) -> None:
        repair_streams()
        super().finish_displayhook()


class Shell(ZMQInteractiveShell):  # type: ignore[misc]
    displayhook_class = ResultHook

    def _showtraceback(self, *error: Any) -> None:
        repair_streams()
        super()._showtraceback(*error)


class InterpreterKernel(IPythonKernel):  # type: ignore[misc]
    shell_class = Shell

    async def do_execute(self, *, cell_meta: dict[str, Any], **request: Any) -> Any:
        # ipykernel's handler for SIGINT does not wake the event loop, so a top-level `await` would not be interrupted.
        # Once asyncio handles any signal, every signal wakes the loop.
        asyncio.get_running_loop().add_signal_handler(signal.SIGURG, lambda: None)
        # A thread may have closed a stream since the last call.
        repair_streams()
        try:
            with environment(cell_meta["variables"]):
                reply = await super().do_execute(**request)
        finally:
            repair_streams()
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


def escaping_surrogates(pack: Callable[[Any], bytes]) -> Callable[[Any], bytes]:
    """Jupyter sends UTF-8, so it would drop a result or an error with half a surrogate pair."""

    def packed(message: Any) -> bytes:
        try:
            return pack(message)
        except UnicodeEncodeError:
            return json.dumps(json_clean(message), default=json_default).encode()

    return packed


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
    app.session.pack = escaping_surrogates(app.session.pack)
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
