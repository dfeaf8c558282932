"""The lines of a response to `POST /execute`, as E2B's clients read them."""

import time
from typing import Any

Event = dict[str, Any]

RESULT_FIELDS = {
    "text/plain": "text",
    "text/html": "html",
    "text/markdown": "markdown",
    "text/latex": "latex",
    "image/svg+xml": "svg",
    "image/png": "png",
    "image/jpeg": "jpeg",
    "application/pdf": "pdf",
    "application/json": "json",
    "application/javascript": "javascript",
    "application/vnd.longshore.columns+json": "data",  # Added by ipython_kernel.py.
}


def output(stream: str, text: str) -> Event:
    return {"type": stream, "text": text, "timestamp": time.time_ns()}


def result(formats: dict[str, Any], *, is_main: bool) -> Event:
    """`formats` holds one value's representations by their MIME types."""
    known = {RESULT_FIELDS[mime]: value for mime, value in formats.items() if mime in RESULT_FIELDS}
    extra = {mime: value for mime, value in formats.items() if mime not in RESULT_FIELDS}
    return {"type": "result", "is_main_result": is_main, "extra": extra, **known}


def error(name: str, value: str, traceback: str = "") -> Event:
    return {"type": "error", "name": name, "value": value, "traceback": traceback}


def execution_count(count: int) -> Event:
    return {"type": "number_of_executions", "execution_count": count}
