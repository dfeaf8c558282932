"""One sandbox, by E2B's protocol."""

import contextlib
import functools
import json
import logging
import os
import threading
from base64 import b64decode, b64encode
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from typing import Any, Self

import anyio
import httpx

# A sandbox ends so long after its evaluation has crashed. Until then its time is renewed.
LIFE_S = 600
# Longer than a coordinator waits for room, and than the pause between two signs of life in a stream.
ANSWER_S = 120
INPUT_BYTES = 1 << 20
HEADER_BYTES = 5


@functools.lru_cache(maxsize=32)
def say_once(reason: str) -> None:
    logging.getLogger(__name__).warning("samples wait for a sandbox: %s", reason)


class Refused(RuntimeError):
    """The coordinator's answer, with its HTTP status or the code of its RPC."""

    def __init__(self, error: dict[str, Any]) -> None:
        super().__init__(error["message"])
        self.code = error["code"]


@dataclass
class Result:
    """What a command has done so far. Each stream keeps its last `limit` bytes."""

    limit: int
    stdout: bytearray = field(default_factory=bytearray)
    stderr: bytearray = field(default_factory=bytearray)
    is_cut: bool = False
    code: int = -1

    def add(self, data: dict[str, str]) -> None:
        for name, stream in [("stdout", self.stdout), ("stderr", self.stderr)]:
            stream += b64decode(data.get(name, ""))
            self.is_cut |= len(stream) > self.limit
            del stream[: -self.limit]


def variable(name: str) -> str:
    if name not in os.environ:
        raise RuntimeError(f'{name} is not set: eval "$(longshore sandbox env)"')
    return os.environ[name]


def checked(response: httpx.Response) -> httpx.Response:
    if response.is_error and response.headers.get("content-type") == "application/json":
        raise Refused(response.json())
    return response.raise_for_status()


class Sandbox:
    def __init__(self, http: httpx.AsyncClient, made: dict[str, str]) -> None:
        self.http, self.id = http, made["sandboxID"]
        self.url, self.key = f"{variable('E2B_API_URL')}/sandboxes/{self.id}", {"X-API-Key": variable("E2B_API_KEY")}
        self.processes = variable("E2B_SANDBOX_URL") + "/process.Process/"
        self.token = {"E2b-Sandbox-Id": self.id, "X-Access-Token": made["envdAccessToken"]}
        self.ended = threading.Event()
        threading.Thread(target=self.keep_alive, daemon=True).start()

    @classmethod
    async def create(cls, wanted: dict[str, Any]) -> Self:
        """Waits for as long as the fleet has no room."""
        http = httpx.AsyncClient(timeout=ANSWER_S, limits=httpx.Limits(max_connections=None))
        url, key = variable("E2B_API_URL") + "/sandboxes", {"X-API-Key": variable("E2B_API_KEY")}
        async with contextlib.AsyncExitStack() as unless_made:
            unless_made.push_async_callback(http.aclose)
            while (answer := await http.post(url, json=wanted | {"timeout": LIFE_S}, headers=key)).status_code == 429:
                say_once(answer.json()["message"])
                await anyio.sleep(1)
            made = cls(http, checked(answer).json())
            unless_made.pop_all()
        return made

    def keep_alive(self) -> None:
        while not self.ended.wait(LIFE_S / 10):
            with contextlib.suppress(httpx.HTTPError):
                httpx.post(self.url + "/timeout", json={"timeout": LIFE_S}, headers=self.key)

    async def kill(self) -> None:
        """If the coordinator is away, the sandbox ends with its time."""
        self.ended.set()
        with contextlib.suppress(httpx.HTTPError):
            await self.http.delete(self.url, headers=self.key)
        await self.http.aclose()

    async def run(
        self, process: dict[str, Any], user: str | None, stdin: bytes | None, timeout_s: int | None, result: Result
    ) -> None:
        """A command whose caller is cancelled is killed."""
        headers = self.token | {"Content-Type": "application/connect+json"}
        if user:
            headers["Authorization"] = "Basic " + b64encode(f"{user}:".encode()).decode()
        if timeout_s:
            headers["Connect-Timeout-Ms"] = str(int(timeout_s * 1000))
        message = json.dumps({"process": process, "stdin": stdin is not None, "unlimitedOutput": True}).encode()
        frame, pid, error = b"\0" + len(message).to_bytes(4) + message, None, None
        async with self.http.stream("POST", self.processes + "Start", content=frame, headers=headers) as answer:
            async with anyio.create_task_group() as feeding:
                try:
                    async for event in events(answer):
                        if "start" in event:
                            pid = event["start"]["pid"]
                            feeding.start_soon(self.feed, pid, stdin)
                        result.add(event.get("data", {}))
                        result.code = event.get("end", {}).get("exitCode", result.code)
                # Raised outside, or the task group would wrap it.
                except (Refused, httpx.HTTPError) as failed:
                    error = failed
                except anyio.get_cancelled_exc_class():
                    with anyio.move_on_after(5, shield=True):
                        await self.tell("SendSignal", pid, {"signal": "SIGNAL_SIGKILL"})
                    raise
                feeding.cancel_scope.cancel()
            if error or result.code < 0:
                raise error or RuntimeError("the command's output has ended without an exit code")

    async def feed(self, pid: int, stdin: bytes | None) -> None:
        """A command that does not get all of its input is killed, unless it has closed that itself."""
        if stdin is None:
            return
        for at in range(0, len(stdin), INPUT_BYTES):
            piece = {"input": {"stdin": b64encode(stdin[at : at + INPUT_BYTES]).decode()}}
            if (status := await self.tell("SendInput", pid, piece)) >= 500:
                await self.tell("SendSignal", pid, {"signal": "SIGNAL_SIGKILL"})
            if status != 200:
                return
        await self.tell("CloseStdin", pid, {})

    async def tell(self, name: str, pid: int | None, message: dict[str, Any]) -> int:
        try:
            body = message | {"process": {"pid": pid}}
            return (await self.http.post(self.processes + name, json=body, headers=self.token)).status_code
        except httpx.HTTPError:
            return 503


async def events(answer: httpx.Response) -> AsyncIterator[dict[str, Any]]:
    if answer.is_error:
        await answer.aread()
        checked(answer)
    held = bytearray()
    async for piece in answer.aiter_bytes():
        held += piece
        while len(held) >= (end := HEADER_BYTES + int.from_bytes(held[1:HEADER_BYTES])):
            frame = json.loads(held[HEADER_BYTES:end])
            del held[:end]
            if "error" in frame:
                raise Refused(frame["error"])
            yield frame.get("event", {})
