"""Packs the files of a project or a batch, and uploads them."""

import hashlib
import io
import tarfile
import tempfile
from collections import defaultdict
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import IO

import anyio.to_thread

from . import dockerignore
from .coordinator import Coordinator
from .errors import RefusedError
from .project import ProjectFiles

# Large enough for a fast link, and small enough for hundreds of uploads at once.
CHUNK_BYTES = 1 << 18
OFFERS = "/templates/project/files"


class Uploads:
    """Packs each project once. All samples then share one image, even if logs grow in the build context meanwhile."""

    def __init__(self) -> None:
        self._hashes: dict[ProjectFiles, str] = {}
        self._locks: defaultdict[ProjectFiles, anyio.Lock] = defaultdict(anyio.Lock)

    async def ensure(self, coordinator: Coordinator, files: ProjectFiles) -> str:
        """Returns the hash by which the coordinator knows the archive."""
        async with self._locks[files]:
            known = self._hashes.get(files)
            if known is None or not (await coordinator.request("GET", f"{OFFERS}/{known}"))["present"]:
                with tempfile.TemporaryFile() as archive:
                    self._hashes[files] = await anyio.to_thread.run_sync(pack, files, archive)
                    await _upload(coordinator, self._hashes[files], archive)
            return self._hashes[files]


def pack(files: ProjectFiles, archive: IO[bytes]) -> str:
    """Writes a tar and returns its hash, which is the same for unchanged files."""
    entries = {}
    for source in files.inputs:
        if source.path.exists():
            entries[source.name] = source.path
        for path in dockerignore.walk(source.path, source.ignore_file):
            entries[f"{source.name}/{path.relative_to(source.path).as_posix()}"] = path
    with tarfile.open(fileobj=archive, mode="w") as tar:
        text = files.text.encode()
        header = tarfile.TarInfo(files.name)
        header.size = len(text)
        tar.addfile(header, io.BytesIO(text))
        add_entries(tar, entries)
    archive.seek(0)
    digest = hashlib.sha256()
    while chunk := archive.read(CHUNK_BYTES):
        digest.update(chunk)
    return digest.hexdigest()


def add_entries(tar: tarfile.TarFile, entries: Mapping[str, Path]) -> None:
    """Adds each path under its name. A directory is added without its content."""
    for name, path in sorted(entries.items()):
        tar.add(path, name, recursive=False, filter=owned_by_root)


async def upload_archive(coordinator: Coordinator, archive: IO[bytes]) -> str:
    """Uploads the tar with a pipeline's files, and returns the hash by which a submission names it."""
    return str((await coordinator.request("POST", "/v1/blobs/archives", content=_Body(archive)))["archive"])


def owned_by_root(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = ""
    # A fraction of a second would need an extended header for each entry.
    entry.mtime = int(entry.mtime)
    return entry


async def _upload(coordinator: Coordinator, digest: str, archive: IO[bytes]) -> None:
    # An upload's address may not survive a restart of the coordinator, so a refused upload gets one new address.
    for is_last in (False, True):
        offer = await coordinator.request("GET", f"{OFFERS}/{digest}")
        if offer["present"]:
            return
        # Behind a proxy, the coordinator may not know its own public address.
        secret = offer["url"].rpartition("/")[2]
        try:
            await coordinator.request("PUT", f"/uploads/{secret}", content=_Body(archive))
            return
        except RefusedError:
            if is_last:
                raise


@dataclass
class _Body:
    """A request body that starts from the beginning when the request is repeated."""

    file: IO[bytes]

    async def __aiter__(self) -> AsyncIterator[bytes]:
        self.file.seek(0)
        while chunk := self.file.read(CHUNK_BYTES):
            yield chunk
