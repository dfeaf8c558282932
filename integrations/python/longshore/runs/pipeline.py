"""Turns the arguments of `batch` into the pipeline that `longshore batch` makes of its flags."""

import re
from dataclasses import dataclass
from typing import Any

from .values import encode

ROWS_STEP = "batch"
PREPARE_STEP = "prepare"
# JSON allows these characters in a string, but YAML refuses them or takes them for line breaks.
UNSAFE_IN_YAML = re.compile("[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]")
# The keys of the pipeline file whose argument has another name.
ARGUMENTS = {"sources": "source", "file": "rows"}


@dataclass(frozen=True)
class Settings:
    """Keys of a pipeline file. A key whose value is `None` or empty is left out."""

    image: str
    sources: list[dict[str, str]]
    prepare: str | None
    env: dict[str, str]
    shared: dict[str, Any]
    """The keys of both the step that prepares and the step for the rows."""
    of_rows: dict[str, Any]


class PipelineText:
    """A pipeline file with one key on each line, so that an error's line number identifies an argument."""

    def __init__(self, settings: Settings) -> None:
        self._lines = [f"name: {ROWS_STEP}", "steps:"]
        self._arguments: dict[int, str] = {}
        start = {"image": settings.image, "sources": settings.sources}
        # Copy the sources once, in the prepare step, unless the image is a template that can differ between rows.
        if settings.prepare is not None or (settings.sources and "${{" not in settings.image):
            env = {name: value for name, value in settings.env.items() if not _uses_row(value)}
            own = {"run": settings.prepare or "true", "env": env}
            self._add_step(PREPARE_STEP, start | own | settings.shared, script_argument="prepare")
            start = {"from": PREPARE_STEP}
        keys = start | {"env": settings.env} | settings.shared | settings.of_rows
        self._add_step(ROWS_STEP, keys, script_argument="command")

    def encode(self) -> bytes:
        return "\n".join(self._lines).encode()

    def explain(self, message: str) -> str:
        """Names arguments in place of lines, because the user never saw the file."""

        def argument(place: re.Match[str]) -> str:
            name = self._arguments.get(int(place[1]))
            return f"{name}: " if name else ""

        message = re.sub(r"pipeline\.yaml:(\d+)(?::\d+)?: ", argument, message)
        return message.removeprefix("the pipeline is invalid: ")

    def _add_step(self, name: str, keys: dict[str, Any], script_argument: str) -> None:
        self._lines.append(f"- name: {name}")
        self._add_keys(keys, "  ", ARGUMENTS | {"run": script_argument})

    def _add_keys(self, keys: dict[str, Any], indent: str, arguments: dict[str, str]) -> None:
        for key, value in _given(keys).items():
            if key not in ("for_each", "resources"):
                text = UNSAFE_IN_YAML.sub(lambda it: f"\\u{ord(it[0]):04x}", encode(value))
                self._lines.append(f"{indent}{key}: {text}")
                self._arguments[len(self._lines)] = arguments.get(key, key)
            elif _given(value):
                self._lines.append(f"{indent}{key}:")
                self._add_keys(value, indent + "  ", arguments)


def _given(keys: dict[str, Any]) -> dict[str, Any]:
    return {key: it for key, it in keys.items() if (it if isinstance(it, list | dict) else it is not None)}


def _uses_row(value: str) -> bool:
    return "${{" in value and ("row." in value or "row[" in value)
