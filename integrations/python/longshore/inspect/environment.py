"""Implements Inspect's interface of a sandbox.

A `FleetError` passes through unchanged, and fails the sample. It must not become Inspect's `SandboxUnavailableError`,
which is only shown to the model as a tool error, after which the sample is scored.
"""

import errno
import io
import os
import posixpath
import shlex
from dataclasses import dataclass, field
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
from ..sandbox import Sandbox
from ..uploads import Uploads
from .config import LongshoreConfig, sandbox_spec

# Files are read and written by commands, so that their user's rights hold. No program comes from the image's PATH.
FIXED = {"PATH": "/usr/bin:/bin", "LC_ALL": "C"}
# Shells word the errors of a redirection differently, so `head` and `tee` open the files.
READ = 'if [ -d "$1" ]; then echo Is a directory >&2; else head -c "$2" -- "$1"; fi'
WRITE = 'mkdir -p -- "$2" && tee -- "$1" >/dev/null'
FILE_ERRORS = [errno.ENOENT, errno.EACCES, errno.EISDIR, errno.ENOTDIR, errno.ENOSPC, errno.EROFS]
# As in Inspect's Docker provider.
FILE_TIMEOUT_S = 600


@dataclass
class Output:
    """What a command has printed so far. Each stream keeps its last `limit` bytes."""

    limit: int
    stdout: bytearray = field(default_factory=bytearray)
    stderr: bytearray = field(default_factory=bytearray)
    is_truncated: bool = False

    async def add(self, stream: Stream, chunk: bytes) -> None:
        buffer = self.stdout if stream == "stdout" else self.stderr
        buffer += chunk
        self.is_truncated |= len(buffer) > self.limit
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
        await self._on_file(Output(4096), WRITE, [file, posixpath.dirname(file) or "."], contents, user)

    @overload
    async def read_file(self, file: str, text: Literal[True] = True, *, user: str | None = None) -> str: ...

    @overload
    async def read_file(self, file: str, text: Literal[False], *, user: str | None = None) -> bytes: ...

    async def read_file(self, file: str, text: bool = True, *, user: str | None = None) -> str | bytes:
        output = Output(SandboxEnvironmentLimits.MAX_READ_FILE_SIZE)
        await self._on_file(output, READ, [file, str(output.limit + 1)], None, user)
        if output.is_truncated:
            raise OutputLimitExceededError(SandboxEnvironmentLimits.MAX_READ_FILE_SIZE_STR, None)
        return output.stdout.decode() if text else bytes(output.stdout)

    async def _on_file(
        self, output: Output, script: str, args: list[str], stdin: str | bytes | None, user: str | None
    ) -> None:
        argv = ["/bin/sh", "-c", script, "sh", *args]
        command = Command(argv, self._service, env=FIXED, user=user, stdin=_file(stdin), timeout_s=FILE_TIMEOUT_S)
        code = await self._run(command, output)
        message = output.stderr.decode(errors="replace").strip()
        if code or message:
            number = next((it for it in FILE_ERRORS if message.endswith(os.strerror(it))), None)
            raise OSError(number, os.strerror(number), args[0]) if number else RuntimeError(f"{args[0]}: {message}")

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
