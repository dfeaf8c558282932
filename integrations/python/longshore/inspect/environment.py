"""Implements Inspect's interface of a sandbox.

A `FleetError` passes through unchanged, and fails the sample. It must not become Inspect's `SandboxUnavailableError`,
which is only shown to the model as a tool error, after which the sample is scored.
"""

import errno
import io
import os
import shlex
from dataclasses import dataclass, field, replace
from typing import Any, ClassVar, Literal, overload

from inspect_ai.util import (
    ExecResult,
    OutputLimitExceededError,
    SandboxConnection,
    SandboxEnvironment,
    SandboxEnvironmentConfigType,
    SandboxEnvironmentLimits,
    SandboxTimeoutError,
    sandboxenv,
)

from ..commands import Command, Stream
from ..errors import CommandTimeoutError, FleetError
from ..files import FileCall
from ..sandbox import Sandbox
from ..uploads import Uploads
from .config import LongshoreConfig, sandbox_spec

# A write replaces the extended attributes that have this prefix, which nothing sets.
WRITE = {"write": {"prefix": "user.longshore.", "attributes": {}}}


@dataclass
class Output:
    """What a command has printed so far. Each stream keeps its last `limit` bytes."""

    limit: int
    stdout: bytearray = field(default_factory=bytearray)
    stderr: bytearray = field(default_factory=bytearray)

    async def add(self, stream: Stream, chunk: bytes) -> None:
        buffer = self.stdout if stream == "stdout" else self.stderr
        buffer += chunk
        del buffer[: -self.limit]


@sandboxenv(name="longshore")
class LongshoreEnvironment(SandboxEnvironment):
    """One service of a sample's sandbox."""

    _uploads: ClassVar[Uploads] = Uploads()

    def __init__(self, sandbox: Sandbox, service: str | None = None) -> None:
        super().__init__()
        self._sandbox = sandbox
        self._service = service

    @classmethod
    def config_files(cls) -> list[str]:
        return ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml", "Dockerfile"]

    @classmethod
    def config_deserialize(cls, config: dict[str, Any]) -> LongshoreConfig:
        return LongshoreConfig(**config)

    @classmethod
    async def task_init(cls, task_name: str, config: SandboxEnvironmentConfigType | None) -> None:
        # The task's files may have changed since an earlier evaluation in this process.
        cls._uploads = Uploads()

    @classmethod
    async def sample_init(
        cls, task_name: str, config: SandboxEnvironmentConfigType | None, metadata: dict[str, str]
    ) -> dict[str, SandboxEnvironment]:
        sandbox = await Sandbox.create(sandbox_spec(task_name, config, metadata), cls._uploads)
        return {service: cls(sandbox, service) for service in sandbox.services} or {"default": cls(sandbox)}

    @classmethod
    async def sample_cleanup(
        cls,
        task_name: str,
        config: SandboxEnvironmentConfigType | None,
        environments: dict[str, SandboxEnvironment],
        interrupted: bool,
    ) -> None:
        try:
            for environment in environments.values():
                await environment.as_type(cls)._sandbox.close()
        except FleetError:
            # This fails the sample even if a tool or a scorer has caught the fault. It must not hide a cancellation.
            if not interrupted:
                raise

    async def connection(self, *, user: str | None = None) -> SandboxConnection:
        flags = ["--user", user] if user else []
        command = ["longshore", "sandbox", "shell", *flags, self._sandbox.id_of(self._service)]
        return SandboxConnection(type="longshore", command=shlex.join(command))

    async def exec(
        self,
        cmd: list[str],
        input: str | bytes | None = None,
        cwd: str | None = None,
        env: dict[str, str] | None = None,
        user: str | None = None,
        timeout: int | None = None,
        timeout_retry: bool = True,
        concurrency: bool = True,
    ) -> ExecResult[str]:
        output = Output(SandboxEnvironmentLimits.MAX_EXEC_OUTPUT_SIZE)
        command = Command(cmd, self._service, cwd=cwd, env=env or {}, user=user, stdin=_file(input), timeout_s=timeout)
        code = await self._run(command, output)
        stdout = output.stdout.decode(errors="replace")
        stderr = output.stderr.decode(errors="replace")
        if code == 126 and os.strerror(errno.EACCES) in stderr and cmd[0] in stderr and not stdout:
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), cmd[0])
        return ExecResult(code == 0, code, stdout, stderr)

    async def write_file(self, file: str, contents: str | bytes, *, user: str | None = None) -> None:
        await self._on_file(FileCall(file, WRITE, user, self._service, source=_file(contents)))

    @overload
    async def read_file(self, file: str, text: Literal[True] = True, *, user: str | None = None) -> str: ...

    @overload
    async def read_file(self, file: str, text: Literal[False], *, user: str | None = None) -> bytes: ...

    async def read_file(self, file: str, text: bool = True, *, user: str | None = None) -> str | bytes:
        limit = SandboxEnvironmentLimits.MAX_READ_FILE_SIZE
        received = io.BytesIO()
        await self._on_file(FileCall(file, "read", user, self._service, sink=received, bytes_max=limit))
        content = received.getvalue()
        if len(content) > limit:
            raise OutputLimitExceededError(SandboxEnvironmentLimits.MAX_READ_FILE_SIZE_STR, None)
        return content.decode() if text else content

    async def _on_file(self, call: FileCall) -> None:
        # The supervisor would take a leading `~` for the home directory.
        await self._sandbox.on_file(replace(call, path=f"./{call.path}") if call.path.startswith("~") else call)

    async def _run(self, command: Command, output: Output) -> int:
        try:
            return await self._sandbox.run(command, output.add)
        except CommandTimeoutError as error:
            printed = (output.stdout + output.stderr).decode(errors="replace")
            raise SandboxTimeoutError(str(error), printed, reason="command") from None


def _file(content: str | bytes | None) -> io.BytesIO | None:
    if content is None:
        return None
    return io.BytesIO(content.encode() if isinstance(content, str) else content)
