"""Runs a command in a container, by E2B's RPC service `process.Process`."""

import contextlib
import errno
import json
import os
import re
from base64 import b64decode, b64encode
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import IO, Any, Literal

import anyio
import httpx

from .coordinator import SANDBOX_FAILED, check, error_from
from .errors import CommandTimeoutError, FleetError, RefusedError

Stream = Literal["stdout", "stderr"]
OutputHandler = Callable[[Stream, bytes], Awaitable[None]]

# A quarter of what the coordinator accepts in one write.
INPUT_BYTES = 1 << 20
# A frame begins with a flag byte and a length.
HEADER_BYTES = 5
# How long a cancelled caller is held up to kill its command.
KILL_TIMEOUT_S = 5
# The exit code of a killed process.
KILLED = 137
# E2B's protocol has no event for lost output, so the coordinator sends this text as an event of its own.
GAP_NOTICE = re.compile(rb"longshore: \d+ bytes of output are missing here.*\n")


@dataclass(frozen=True)
class Command:
    argv: list[str]
    service: str | None = None
    """The main service by default."""
    cwd: str | None = None
    env: Mapping[str, str] = field(default_factory=dict)
    user: str | None = None
    stdin: IO[bytes] | None = None
    timeout_s: float | None = None
    outlives_caller: bool = False
    """Whether the command keeps running after a timeout or a cancellation, as under `docker exec`."""


@dataclass
class Execution:
    """One run of a command. `url` and `headers` address its container."""

    http: httpx.AsyncClient
    url: str
    headers: dict[str, str]
    command: Command
    on_output: OutputHandler
    pid: int | None = None

    async def run(self) -> int:
        """Returns the exit code. A command that cannot start gets the code that a shell would report."""
        try:
            return await self._follow()
        except RefusedError as error:
            if error.code == "deadline_exceeded":
                raise CommandTimeoutError(str(error)) from None
            # A result that has gone missing counts against the fleet, and so does the page of a proxy.
            if isinstance(error.code, int) or (self.pid is not None and error.code != SANDBOX_FAILED):
                raise FleetError(str(error)) from None
            await self.on_output("stderr", str(error).encode())
            if error.code == SANDBOX_FAILED:
                return KILLED
            return 126 if os.strerror(errno.EACCES) in str(error) else 127
        except anyio.get_cancelled_exc_class():
            if self.pid is not None and not self.command.outlives_caller:
                with anyio.move_on_after(KILL_TIMEOUT_S, shield=True), contextlib.suppress(FleetError, RefusedError):
                    await self._call("SendSignal", {"signal": "SIGNAL_SIGKILL"})
            raise

    async def _follow(self) -> int:
        exit_code = None
        try:
            async with anyio.create_task_group() as tasks, contextlib.aclosing(self._events()) as events:
                async for event in events:
                    if "start" in event:
                        self.pid = event["start"]["pid"]
                        tasks.start_soon(self._send_input)
                        tasks.start_soon(self._watch_timeout)
                    elif "data" in event:
                        await self._deliver(event["data"])
                    elif "end" in event:
                        if event["end"].get("hostOutOfMemory"):
                            raise FleetError("a command was killed because its host ran out of memory")
                        exit_code = int(event["end"]["exitCode"])
                tasks.cancel_scope.cancel()
        except ExceptionGroup as group:
            raise group.exceptions[0] from None
        if exit_code is None:
            raise FleetError("a command's output has ended without an exit code")
        return exit_code

    async def _events(self) -> AsyncGenerator[dict[str, Any]]:
        async with contextlib.aclosing(await self.http.send(self._start_request(), stream=True)) as response:
            if not response.is_success:
                await response.aread()
                check(response)
            buffer = bytearray()
            async for chunk in response.aiter_bytes():
                buffer += chunk
                while len(buffer) >= (end := HEADER_BYTES + int.from_bytes(buffer[1:HEADER_BYTES])):
                    frame = json.loads(buffer[HEADER_BYTES:end])
                    del buffer[:end]
                    if "error" in frame:
                        raise error_from(frame["error"])
                    yield frame.get("event", {})

    def _start_request(self) -> httpx.Request:
        command = self.command
        headers = self.headers | {"Content-Type": "application/connect+json"}
        if command.user:
            headers["Authorization"] = "Basic " + b64encode(f"{command.user}:".encode()).decode()
        if command.timeout_s and not command.outlives_caller:
            headers["Connect-Timeout-Ms"] = str(int(command.timeout_s * 1000))
        process = {"cmd": command.argv[0], "args": command.argv[1:], "envs": dict(command.env), "cwd": command.cwd}
        message = json.dumps({"process": process, "stdin": command.stdin is not None, "unlimitedOutput": True}).encode()
        frame = b"\0" + len(message).to_bytes(4) + message
        return self.http.build_request("POST", f"{self.url}/process.Process/Start", content=frame, headers=headers)

    async def _deliver(self, data: dict[Stream, str]) -> None:
        for stream, encoded in data.items():
            chunk = b64decode(encoded)
            if stream == "stderr" and GAP_NOTICE.fullmatch(chunk):
                raise FleetError("a part of a command's output was lost")
            await self.on_output(stream, chunk)

    async def _watch_timeout(self) -> None:
        """The sandbox would kill a command at its timeout, so one that must survive is timed here."""
        if self.command.timeout_s and self.command.outlives_caller:
            await anyio.sleep(self.command.timeout_s)
            raise CommandTimeoutError(f"Command timed out after {self.command.timeout_s} seconds")

    async def _send_input(self) -> None:
        if self.command.stdin is None:
            return
        try:
            while chunk := self.command.stdin.read(INPUT_BYTES):
                await self._call("SendInput", {"input": {"stdin": b64encode(chunk).decode()}})
            await self._call("CloseStdin", {})
        except RefusedError as error:
            # A command may exit, or close its input, before it has read everything.
            if error.code not in ("not_found", "invalid_argument"):
                raise

    async def _call(self, method: str, message: dict[str, Any]) -> None:
        body = message | {"process": {"pid": self.pid}}
        # A write blocks for as long as the command does not read. The output stream detects a dead connection.
        try:
            url = f"{self.url}/process.Process/{method}"
            check(await self.http.post(url, json=body, headers=self.headers, timeout=None))
        except httpx.HTTPError as error:
            raise FleetError(f"the connection to a command broke: {error!r}") from error
