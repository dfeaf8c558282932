"""Copies files to and from a container, with their modes, as `docker compose cp` does."""

import shutil
import stat
import tarfile
import tempfile
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import IO, BinaryIO, cast

import anyio.to_thread
from harbor.environments.tar_transfer import extract_dir, tar_pack_succeeded

from ..commands import Command, OutputHandler, Stream
from ..uploads import owned_by_root

# The arguments are the target, the source's name for a target that is a directory, and the mode.
WRITE_FILE = """
case $1 in */) mkdir -p -- "$1" ;; ?*/*) mkdir -p -- "${1%/*}" ;; esac
if [ -d "$1" ]; then file=$1/$2; else file=$1; fi
cat >"$file" && chmod "$3" -- "$file"
"""
READ_FILE = 'stat -L -c %a -- "$1" && cat -- "$1"'
WRITE_DIRECTORY = 'mkdir -p -- "$1" && tar -xf - -C "$1"'
READ_DIRECTORY = 'tar -cf - -C "$1" .'


@dataclass
class Transfer:
    """The files of one service."""

    run: Callable[[Command, OutputHandler], Awaitable[int]]
    service: str | None = None

    async def upload_file(self, source: Path, target: str) -> None:
        mode = stat.S_IMODE(source.stat().st_mode)
        with source.open("rb") as file:
            await self._script(WRITE_FILE, target, source.name, f"{mode:o}", stdin=file)

    async def upload_dir(self, source: Path, target: str) -> None:
        with tempfile.TemporaryFile() as archive:
            await anyio.to_thread.run_sync(_pack, source, archive)
            archive.seek(0)
            await self._script(WRITE_DIRECTORY, target, stdin=archive)

    async def download_file(self, source: str, target: Path) -> None:
        if target.is_dir():
            target /= Path(source).name
        with tempfile.TemporaryFile() as received:
            await self._script(READ_FILE, source, stdout=received)
            received.seek(0)
            await anyio.to_thread.run_sync(_save, received, target)

    async def download_dir(self, source: str, target: Path) -> None:
        with tempfile.TemporaryFile() as archive:
            await self._script(READ_DIRECTORY, source, stdout=archive)
            archive.seek(0)
            # Harbor skips the entries that would lead out of the target.
            await anyio.to_thread.run_sync(extract_dir, cast(BinaryIO, archive), target)

    async def _script(
        self, script: str, *args: str, stdin: IO[bytes] | None = None, stdout: IO[bytes] | None = None
    ) -> None:
        errors = bytearray()

        async def on_output(stream: Stream, chunk: bytes) -> None:
            if stream == "stderr":
                errors.extend(chunk)
            elif stdout is not None:
                stdout.write(chunk)

        argv = ["/bin/sh", "-c", f"PATH=/usr/bin:/bin:$PATH\n{script}", "sh", *args]
        command = Command(argv, self.service, cwd="/", env={"LC_ALL": "C"}, user="0", stdin=stdin)
        code = await self.run(command, on_output)
        message = errors.decode(errors="replace").strip()
        # A log that grows while it is read makes tar exit with 1.
        if not tar_pack_succeeded(code, stderr=message):
            raise RuntimeError(f"cannot copy {args[0]}: {message}")


def _pack(directory: Path, archive: IO[bytes]) -> None:
    """The directory itself is left out, so that an existing target keeps its owner and mode."""
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for child in sorted(directory.iterdir()):
            tar.add(child, child.name, filter=owned_by_root)


def _save(received: IO[bytes], target: Path) -> None:
    mode = int(received.readline(), 8)
    target.parent.mkdir(parents=True, exist_ok=True)
    with target.open("wb") as file:
        shutil.copyfileobj(received, file)
    # The mode comes from untrusted code, so it must neither set the user id nor lock Harbor out.
    target.chmod(mode & 0o755 | 0o600)
