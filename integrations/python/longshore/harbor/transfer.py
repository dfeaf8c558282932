"""Copies files to and from a container, with their modes, as `docker compose cp` does."""

import contextlib
import posixpath
import shutil
import tarfile
import tempfile
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import IO, Any

import anyio.to_thread

from ..files import FileCall
from ..uploads import owned_by_root

Selection = Callable[[tarfile.TarInfo], bool]


@dataclass
class Transfer:
    """The files of one service."""

    send: Callable[[FileCall], Awaitable[Any]]
    service: str | None = None

    async def upload_file(self, source: Path, target: str) -> None:
        if target.endswith("/") or await self.kind_of(target) == "directory":
            target = posixpath.join(target, source.name)
        directory, name = posixpath.split(target)
        await self._upload({name: source.resolve()}, directory)

    async def upload_dir(self, source: Path, target: str) -> None:
        """The directory itself is left out, so that an existing target keeps its owner and mode."""
        await self._upload({child.name: child for child in sorted(source.iterdir())}, target)

    async def download_file(self, source: str, target: Path) -> None:
        if target.is_dir():
            target /= Path(source).name
        with tempfile.TemporaryFile() as received:
            reply = await self._call(source, "read", sink=received)
            await anyio.to_thread.run_sync(_save, received, target, reply["entry"]["mode"])

    async def download_dir(self, source: str, target: Path, is_wanted: Selection = lambda _: True) -> None:
        entry = (await self._call(source, "stat"))["entry"]
        if entry["kind"] != "directory":
            raise NotADirectoryError(f"{source} is not a directory")
        with tempfile.TemporaryFile() as archive:
            await self._call(entry["target"] or source, {"pack": {"name": "."}}, sink=archive)
            await anyio.to_thread.run_sync(_extract, archive, target, is_wanted)

    async def kind_of(self, path: str) -> str | None:
        """`file`, `directory` or `broken_link`. Links are followed."""
        try:
            return str((await self._call(path, "stat"))["entry"]["kind"])
        except OSError:
            return None

    async def _upload(self, sources: dict[str, Path], directory: str) -> None:
        with contextlib.suppress(FileExistsError):
            await self._call(directory, "make_dir")
        with tempfile.TemporaryFile() as archive:
            await anyio.to_thread.run_sync(_pack, sources, archive)
            await self._call(directory, {"unpack": {"bytes": archive.tell()}}, source=archive)

    async def _call(self, path: str, action: str | dict[str, Any], **streams: Any) -> Any:
        """Docker takes every path from the root."""
        return await self.send(FileCall(posixpath.join("/", path), action, service=self.service, **streams))


def without(patterns: list[str]) -> Selection:
    """As `tar --exclude`: a pattern may match any run of a path's parts."""

    def is_wanted(member: tarfile.TarInfo) -> bool:
        parts = member.name.split("/")
        runs = ("/".join(parts[start:end]) for end in range(1, len(parts) + 1) for start in range(end))
        return not any(fnmatchcase(run, pattern) for run in runs for pattern in patterns)

    return is_wanted


def _pack(sources: dict[str, Path], archive: IO[bytes]) -> None:
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name, path in sources.items():
            tar.add(path, name, filter=owned_by_root)


def _extract(archive: IO[bytes], target: Path, is_wanted: Selection) -> None:
    """Skips devices, pipes, and the entries that would lead out of the target."""
    target.mkdir(parents=True, exist_ok=True)
    with tarfile.open(fileobj=archive, mode="r:") as tar:
        for member in filter(is_wanted, tar):
            with contextlib.suppress(tarfile.FilterError):
                tar.extract(member, target, filter="data")


def _save(received: IO[bytes], target: Path, mode: int) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    with target.open("wb") as file:
        shutil.copyfileobj(received, file)
    # The mode comes from untrusted code, so it must neither set the user id nor lock Harbor out.
    target.chmod(mode & 0o755 | 0o600)
