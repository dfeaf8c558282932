"""Finds the local files that a compose file refers to, and rewrites its paths to their places in an archive.

Nothing else is uploaded. A compose file often lies beside logs, data sets, or hundreds of other compose files.
"""

import posixpath
import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from dotenv import dotenv_values

from . import compose
from .compose import Document, lookup
from .errors import RefusedError


@dataclass(frozen=True)
class Input:
    """A local file or directory, and its name in the archive."""

    path: Path
    name: str
    ignore_file: Path | None = None


@dataclass(frozen=True)
class ProjectFiles:
    """The name and the text of a compose file, and what it refers to."""

    name: str
    text: str
    inputs: tuple[Input, ...]


@dataclass(frozen=True)
class Project:
    files: ProjectFiles
    main: str | None
    variables: dict[str, str]
    limits_memory: bool
    """Whether the main service has a memory limit."""

    @classmethod
    def of(cls, document: Document, directory: Path, environment: Mapping[str, str], main: str | None = None) -> Self:
        """Relative paths start at `directory`. Of `environment`, only the variables that are mentioned are kept."""
        document = compose.merge(None, document)
        dotenv = directory / ".env"
        defaults = {name: value or "" for name, value in dotenv_values(dotenv, encoding="utf-8-sig").items()}
        paths = _Paths(directory.resolve(), {**defaults, **environment})
        # The coordinator reports whatever has the wrong shape.
        services = document["services"] if isinstance(document.get("services"), dict) else {}
        main = main or _main_service(services)
        for name, service in services.items():
            if isinstance(service, dict) and (name == main or not service.get("profiles")):
                paths.relocate(service)

        text = compose.dump(document)
        mentioned = _words(text).union(*(_words(file.read_text(errors="replace")) for file in paths.env_files))
        # Harnesses keep the keys of model providers in `.env`, so it is sent only if it is needed.
        if mentioned & (defaults.keys() - environment.keys()):
            paths.inputs.append(Input(dotenv.resolve(), ".env"))
            mentioned.update(re.findall(r"\$\{?(\w+)", dotenv.read_text(errors="replace")))
        variables = {name: value for name, value in environment.items() if name in mentioned}
        service = services.get(main)
        limit = lookup(service, "mem_limit") or lookup(service, "deploy", "resources", "limits", "memory")
        return cls(ProjectFiles("compose.yaml", text, tuple(paths.inputs)), main, variables, limit is not None)


def _main_service(services: dict[str, Any]) -> str | None:
    started = [name for name, service in services.items() if not lookup(service, "profiles")]
    marked = [name for name in started if str(lookup(services[name], "x-default")).lower() == "true"]
    return next((name for name in [*marked, "default", "main", *started] if name in started), None)


def _words(text: str) -> set[str]:
    return set(re.findall(r"\w+", text))


class _Paths:
    def __init__(self, directory: Path, variables: Mapping[str, str]) -> None:
        self.directory = directory
        self.variables = variables
        self.inputs: list[Input] = []
        self.env_files: list[Path] = []

    def relocate(self, service: dict[str, Any]) -> None:
        if build := service.get("build"):
            service["build"] = self._build(build if isinstance(build, dict) else {"context": build})
        for key, relocate in [("env_file", self._env_file), ("volumes", self._mount)]:
            if value := service.get(key):
                service[key] = [relocate(item) for item in (value if isinstance(value, list) else [value])]

    def _build(self, build: dict[str, Any]) -> dict[str, Any]:
        written = self._expand(build.get("context") or ".")
        if "://" in written:
            return build
        context = self._resolve(written)
        dockerfile = context / self._expand(build.get("dockerfile") or "Dockerfile")
        candidates = [Path(f"{dockerfile}.dockerignore"), context / ".dockerignore"]
        ignore_file = next((file for file in candidates if file.is_file()), None)
        if not dockerfile.is_file():
            raise RefusedError(f"the Dockerfile {dockerfile} does not exist")
        name = self._add(context, ignore_file)
        for file in candidates:
            self._add(file.resolve())
        relative = posixpath.relpath(self._add(dockerfile.resolve()), name)
        return build | {"context": compose.escape(name), "dockerfile": compose.escape(relative)}

    def _env_file(self, entry: Any) -> dict[str, Any]:
        options = entry if isinstance(entry, dict) else {"path": entry}
        path = self._resolve(self._expand(options.get("path")))
        if path.is_file():
            self.env_files.append(path)
            self._add(path)
        return options | {"path": compose.escape(self._name(path))}

    def _mount(self, mount: Any) -> Any:
        if isinstance(mount, dict):
            if mount.get("type") != "bind":
                return mount
            return mount | {"source": compose.escape(self._bind_source(self._expand(mount.get("source"))))}
        source, colon, rest = self._expand(mount).partition(":")
        if not colon or not source.startswith((".", "/")):
            return mount
        return compose.escape(f"{self._bind_source(source)}:{rest}")

    def _bind_source(self, written: str) -> str:
        """A path of the host itself, such as Docker's socket, is left for the coordinator to refuse."""
        path = self._resolve(written)
        is_of_host = written.startswith(("/", "~")) and not path.is_relative_to(self.directory)
        return written if is_of_host else self._add(path)

    def _add(self, path: Path, ignore_file: Path | None = None) -> str:
        name = self._name(path)
        self.inputs.append(Input(path, posixpath.normpath(name), ignore_file))
        return name

    def _name(self, path: Path) -> str:
        """No input is at the archive's top, where the rewritten compose file would become part of a build context."""
        if path.is_relative_to(self.directory):
            return "./" + ("task" / path.relative_to(self.directory)).as_posix()
        return "./" + ("outside" / path.relative_to(path.anchor)).as_posix()

    def _resolve(self, written: str) -> Path:
        return (self.directory / Path(written).expanduser()).resolve()

    def _expand(self, value: object) -> str:
        return compose.expand(str(value), self.variables)
