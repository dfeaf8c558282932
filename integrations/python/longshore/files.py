"""Reads and writes a container's files through its supervisor, which needs no program of the image.

The calls and their frames are those of `longshore_supervisor::calls`.
"""

import contextlib
import errno
import io
import json
import os
import re
import struct
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import dataclass
from typing import IO, Any

import httpcore
import httpx

from .coordinator import TIMEOUT, Coordinator
from .errors import FleetError, RefusedError

# A frame begins with the length of its rest, and its kind.
HEADER = struct.Struct("<IB")
MESSAGE, DATA = 0, 1
PIECE_BYTES = 256 * 1024
UPGRADE = {"Connection": "upgrade", "Upgrade": "longshore-call"}
# For the failures whose reason has no number of a system error.
ERROR_NUMBERS = {"not_found": errno.ENOENT, "exists": errno.EEXIST}
# The supervisor has these words for errors that it finds by itself.
OWN_WORDS = {"is a directory": errno.EISDIR, "not a directory": errno.ENOTDIR}


@dataclass(frozen=True)
class FileCall:
    path: str
    action: str | dict[str, Any]
    user: str | None = "0"
    """The user whose rights the call has. `None` is the container's default user."""
    service: str | None = None
    source: IO[bytes] | None = None
    """What is written."""
    sink: IO[bytes] | None = None
    """Receives what is read."""
    bytes_max: int | None = None
    """Reading stops once the sink has more than this."""

    async def send(self, coordinator: Coordinator, sandbox: str) -> Any:
        """Returns the first reply. A call whose connection breaks starts again, so it must be idempotent."""
        replies: list[Any] = []

        async def attempt() -> httpx.Response:
            replies.clear()
            url = f"{coordinator.endpoint.api_url}/sandboxes/{sandbox}/calls"
            headers = coordinator.credentials | (UPGRADE if self.source else {})
            call = {
                "file" if self.user == "0" else "file_as_user": [{"user": self.user, "path": self.path}, self.action]
            }
            async with coordinator.http.stream("POST", url, headers=headers, json=call) as response:
                if response.status_code == httpx.codes.SWITCHING_PROTOCOLS:
                    replies.append(await self._upload(response.extensions["network_stream"]))
                elif response.is_success:
                    replies.append(await self._download(response.aiter_bytes()))
                else:
                    await response.aread()
                    return response
            return httpx.Response(httpx.codes.OK)

        try:
            await coordinator.retrying(attempt)
        except RefusedError as error:
            if error.code == httpx.codes.NOT_FOUND:
                raise FleetError(str(error)) from None
            if self.user != "0" and "file_as_user" in str(error):
                raise too_old() from None
            raise
        return replies[0]

    async def _download(self, chunks: AsyncIterator[bytes]) -> Any:
        frames = Frames(lambda: anext(chunks, b""))
        first = self._checked(await frames.next())
        if self.source:
            raise FleetError("a proxy in front of the coordinator must forward `Upgrade`")
        if self.sink:
            self.sink.seek(0)
            self.sink.truncate()
            while isinstance(frame := self._checked(await frames.next()), bytes):
                self.sink.write(frame)
                if self.bytes_max is not None and self.sink.tell() > self.bytes_max:
                    break
            self.sink.seek(0)
        return first

    async def _upload(self, stream: httpcore.AsyncNetworkStream) -> Any:
        frames = Frames(lambda: stream.read(PIECE_BYTES, TIMEOUT.read))
        try:
            self._checked(await frames.next())
            # If the sandbox stops reading, its reply says why.
            with contextlib.suppress(httpcore.WriteError):
                for piece in self._pieces():
                    await stream.write(piece, TIMEOUT.write)
            return self._checked(await frames.next())
        except (httpcore.NetworkError, httpcore.TimeoutException) as error:
            raise httpx.ReadError(repr(error)) from error

    def _pieces(self) -> Iterator[bytes]:
        """A tar is sent as it is, and a file in frames, of which the last is empty."""
        source = self.source or io.BytesIO()
        source.seek(0)
        has_frames = "write" in self.action
        while True:
            piece = source.read(PIECE_BYTES)
            yield HEADER.pack(len(piece) + 1, DATA) + piece if has_frames else piece
            if not piece:
                return

    def _checked(self, frame: Any) -> Any:
        if not isinstance(frame, dict) or "failed" not in frame:
            return frame
        cause, reason = frame["failed"]["cause"], frame["failed"]["reason"]
        if cause == "invalid" and self.user != "0" and "unknown variant `file_as_user`" in reason:
            raise too_old()
        if cause == "unknown_user":
            raise RefusedError(reason, cause)
        if found := re.search(r"\(os error (\d+)\)$", reason):
            number = int(found[1])
        else:
            number = ERROR_NUMBERS.get(cause) or OWN_WORDS.get(reason.rpartition(": ")[2], 0)
        raise OSError(number, os.strerror(number) if number else reason, self.path)


class Frames:
    """Splits a stream into messages, which are parsed, and data."""

    def __init__(self, read: Callable[[], Awaitable[bytes]]) -> None:
        self._read = read
        self._buffer = bytearray()

    async def next(self) -> Any:
        length, kind = HEADER.unpack(await self._take(HEADER.size))
        payload = await self._take(length - 1)
        return json.loads(payload) if kind == MESSAGE else payload

    async def _take(self, count: int) -> bytes:
        while len(self._buffer) < count:
            if not (chunk := await self._read()):
                raise httpx.ReadError("the connection to the sandbox broke")
            self._buffer += chunk
        taken = bytes(self._buffer[:count])
        del self._buffer[:count]
        return taken


def too_old() -> FleetError:
    return FleetError("to use a sandbox's files as one of its users, its coordinator and its worker need version 0.5.0")
