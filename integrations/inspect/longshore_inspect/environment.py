"""Inspect's interface of a sandbox."""

import errno
import os
import posixpath
import threading
from typing import Any, ClassVar, Literal, overload

import anyio.to_thread
from inspect_ai.util import (
    ExecResult,
    OutputLimitExceededError,
    SandboxConnection,
    SandboxEnvironment,
    SandboxEnvironmentConfigType,
    SandboxEnvironmentLimits,
    SandboxTimeoutError,
    SandboxUnavailableError,
    sandboxenv,
)

from .client import Refused, Result, Sandbox
from .config import LongshoreConfig, Setup, Source, read

# Files are read and written by commands, so that their user's rights hold. No program comes from the image's PATH.
FIXED = {"PATH": "/usr/bin:/bin", "LC_ALL": "C"}
READ = 'if [ -d "$1" ]; then echo Is a directory >&2; else head -c "$2" <"$1"; fi'
WRITE = 'mkdir -p -- "$2" && cat >"$1"'
FILE_ERRORS = [errno.ENOENT, errno.EACCES, errno.EISDIR, errno.ENOTDIR, errno.ENOSPC, errno.EROFS]
FILE_TIMEOUT_S = 600


@sandboxenv(name="longshore")
class LongshoreEnvironment(SandboxEnvironment):
    _built: ClassVar[dict[Source, str]] = {}
    _building: ClassVar[dict[Source, threading.Lock]] = {}

    def __init__(self, sandbox: Sandbox, setup: Setup) -> None:
        super().__init__()
        self._sandbox, self._setup = sandbox, setup

    @classmethod
    def config_files(cls) -> list[str]:
        return ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml", "Dockerfile"]

    @classmethod
    def config_deserialize(cls, config: dict[str, Any]) -> LongshoreConfig:
        return LongshoreConfig(**config)

    @classmethod
    def _template(cls, source: Source) -> str:
        """Each is built once, however many samples begin together."""
        with cls._building.setdefault(source, threading.Lock()):
            if source not in cls._built:
                cls._built[source] = source.build()
            return cls._built[source]

    @classmethod
    async def sample_init(
        cls, task_name: str, config: SandboxEnvironmentConfigType | None, metadata: dict[str, str]
    ) -> dict[str, SandboxEnvironment]:
        setup = read(config, metadata)
        template = await anyio.to_thread.run_sync(cls._template, setup.source, abandon_on_cancel=True)
        wanted = {"templateID": template, "envVars": setup.env, "allow_internet_access": setup.internet}
        return {"default": cls(await Sandbox.create(wanted | {"metadata": {"task": task_name}}), setup)}

    @classmethod
    async def sample_cleanup(
        cls,
        task_name: str,
        config: SandboxEnvironmentConfigType | None,
        environments: dict[str, SandboxEnvironment],
        interrupted: bool,
    ) -> None:
        with anyio.CancelScope(shield=True):
            for environment in environments.values():
                await environment.as_type(cls)._sandbox.kill()

    async def connection(self, *, user: str | None = None) -> SandboxConnection:
        flag = f"--user {user} " if user else ""
        return SandboxConnection(type="longshore", command=f"longshore sandbox shell {flag}{self._sandbox.id}")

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
        result = Result(SandboxEnvironmentLimits.MAX_EXEC_OUTPUT_SIZE)
        await self._run(result, cmd, input, cwd, env, user, timeout)
        stdout, stderr = (stream.decode(errors="replace") for stream in (result.stdout, result.stderr))
        if result.code == 126 and os.strerror(errno.EACCES) in stderr and cmd[0] in stderr and not stdout:
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), cmd[0])
        return ExecResult(result.code == 0, result.code, stdout, stderr)

    async def write_file(self, file: str, contents: str | bytes, *, user: str | None = None) -> None:
        await self._on_file(Result(4096), WRITE, [file, posixpath.dirname(file) or "."], contents, user)

    @overload
    async def read_file(self, file: str, text: Literal[True] = True, *, user: str | None = None) -> str: ...

    @overload
    async def read_file(self, file: str, text: Literal[False], *, user: str | None = None) -> bytes: ...

    async def read_file(self, file: str, text: bool = True, *, user: str | None = None) -> str | bytes:
        result = Result(SandboxEnvironmentLimits.MAX_READ_FILE_SIZE)
        await self._on_file(result, READ, [file, str(result.limit + 1)], None, user)
        if result.is_cut:
            raise OutputLimitExceededError(SandboxEnvironmentLimits.MAX_READ_FILE_SIZE_STR, None)
        return result.stdout.decode() if text else bytes(result.stdout)

    async def _on_file(
        self, result: Result, script: str, args: list[str], stdin: str | bytes | None, user: str | None
    ) -> None:
        await self._run(result, ["/bin/bash", "-c", script, "-", *args], stdin, None, FIXED, user, FILE_TIMEOUT_S)
        said = result.stderr.decode(errors="replace").strip()
        if result.code or said:
            number = next((it for it in FILE_ERRORS if said.endswith(os.strerror(it))), None)
            raise OSError(number, os.strerror(number), args[0]) if number else RuntimeError(f"{args[0]}: {said}")

    async def _run(
        self,
        result: Result,
        cmd: list[str],
        stdin: str | bytes | None,
        cwd: str | None,
        env: dict[str, str] | None,
        user: str | None,
        timeout: int | None,
    ) -> None:
        workdir = posixpath.join(self._setup.workdir or "", cwd or "")
        process = {"cmd": cmd[0], "args": cmd[1:], "envs": env or {}, "cwd": workdir}
        stdin = stdin.encode() if isinstance(stdin, str) else stdin
        try:
            await self._sandbox.run(process, user or self._setup.user, stdin, timeout, result)
        except Refused as refused:
            if refused.code == "deadline_exceeded":
                printed = (result.stdout + result.stderr).decode(errors="replace")
                raise SandboxTimeoutError(str(refused), printed, reason="command") from None
            # The rest is the sample's fault: an unknown program, user or directory. The model is to hear of it.
            if refused.code not in ("invalid_argument", "unauthenticated", "resource_exhausted"):
                raise SandboxUnavailableError(str(refused)) from None
            result.code = 126 if os.strerror(errno.EACCES) in str(refused) else 127
            result.stderr += str(refused).encode()
