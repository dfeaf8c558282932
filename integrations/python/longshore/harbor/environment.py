"""Implements Harbor's interface of an environment."""

import contextlib
import tarfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, ClassVar
from uuid import UUID
from weakref import WeakValueDictionary

import anyio.to_thread
from harbor.environments.base import ExecResult, SandboxBuildFailedError
from harbor.environments.capabilities import EnvironmentCapabilities, EnvironmentResourceCapabilities
from harbor.models.task.config import NetworkMode, NetworkPolicy
from harbor.utils.path_filter import filter_paths_by_patterns

from ..commands import Command, OutputHandler, Stream
from ..coordinator import Endpoint
from ..errors import FleetError, RefusedError
from ..files import FileCall
from ..sandbox import Network, Sandbox, SandboxSpec
from ..uploads import Uploads
from .definition import ComposeDefinition
from .transfer import Transfer, without


class RuntimeRequestError(FleetError):
    """A fault of the fleet.

    Harbor chooses an error's policy by the name of its class. For this name it retries the trial, skips the verifier,
    and marks the reward as invalid. For a name that it does not know, it would grade the trial.
    """


class LongshoreEnvironment(ComposeDefinition):
    """A trial's sandbox, or that of its separate verifier."""

    _agent_sandboxes: ClassVar[WeakValueDictionary[UUID, Sandbox]] = WeakValueDictionary()
    """The first sandbox of each running trial."""
    _sandbox: Sandbox | None = None

    @staticmethod
    def type() -> str:
        return "longshore"

    @classmethod
    def preflight(cls, kwargs: dict[str, Any] | None = None) -> None:
        super().preflight(kwargs)
        try:
            Endpoint.from_environment()
        except RuntimeError as error:
            raise SystemExit(str(error)) from None

    @property
    def capabilities(self) -> EnvironmentCapabilities:
        return EnvironmentCapabilities(
            gpus=True,
            docker_compose=True,
            disable_internet=True,
            dynamic_network_policy=True,
            network_allowlist=True,
            network_allowlist_hostnames=True,
            network_allowlist_wildcard_hostnames=True,
            network_allowlist_ipv4_addresses=True,
        )

    @classmethod
    def resource_capabilities(cls) -> EnvironmentResourceCapabilities:
        return EnvironmentResourceCapabilities(cpu_limit=True, memory_limit=True, fractional_cpus=True)

    async def start(self, force_build: bool) -> None:
        metadata = {"task": self.environment_name, "session": self.session_id}
        with _faults_for_harbor():
            # Harbor ignores errors while it collects artifacts. A separate verifier would give 0 for the missing files.
            if self.context_id and (agent_sandbox := self._agent_sandboxes.get(self.context_id)):
                agent_sandbox.raise_fault()
            try:
                project = await anyio.to_thread.run_sync(self._project, force_build)
                spec = SandboxSpec(project, _network(self.network_policy), metadata)
                self._sandbox = await Sandbox.create(spec, Uploads())
            except RefusedError as error:
                raise SandboxBuildFailedError(str(error)) from None
        if self.context_id:
            self._agent_sandboxes.setdefault(self.context_id, self._sandbox)
        await self._upload_environment_dir_after_start()
        await self.ensure_dirs(self._mount_targets(writable_only=True))

    async def stop(self, delete: bool) -> None:
        """As in Docker mode, the containers are removed even without `delete`. Workers evict images by themselves."""
        if self._sandbox is not None:
            with _faults_for_harbor():
                await self._sandbox.close()

    async def exec(
        self,
        command: str,
        cwd: str | None = None,
        env: dict[str, str] | None = None,
        timeout_sec: int | None = None,
        user: str | int | None = None,
    ) -> ExecResult:
        return await self.service_exec(command, cwd=cwd, env=env, timeout_sec=timeout_sec, user=user)

    async def service_exec(
        self,
        command: str,
        *,
        service: str | None = None,
        cwd: str | None = None,
        env: dict[str, str] | None = None,
        timeout_sec: int | None = None,
        user: str | int | None = None,
    ) -> ExecResult:
        shell = "sh"
        if self.is_main_service(service):
            shell = "bash"
            cwd = cwd or self.task_env_config.workdir
            env = self._merge_env(env)
            user = self._resolve_user(user)
        return await self._capture(
            Command(
                [shell, "-c", command],
                service,
                cwd=cwd,
                env=env or {},
                user=None if user is None else str(user),
                timeout_s=timeout_sec,
                # An agent that runs out of time is still graded, and the verifier may need the servers that it started.
                outlives_caller=True,
            )
        )

    async def stop_service(self, service: str) -> None:
        """Kills the service's processes. Its container stays, because a sandbox ends when it loses one."""
        await self._capture(Command(["/bin/sh", "-c", "kill -9 -1"], service, cwd="/", user="0"))

    async def upload_file(self, source_path: Path | str, target_path: str) -> None:
        await Transfer(self._on_file).upload_file(Path(source_path), target_path)

    async def upload_dir(self, source_dir: Path | str, target_dir: str) -> None:
        await Transfer(self._on_file).upload_dir(Path(source_dir), target_dir)

    async def download_file(self, source_path: str, target_path: Path | str) -> None:
        await self.service_download_file(source_path, target_path)

    async def download_dir(self, source_dir: str, target_dir: Path | str) -> None:
        await self.service_download_dir(source_dir, target_dir)

    async def service_download_file(
        self, source_path: str, target_path: Path | str, *, service: str | None = None
    ) -> None:
        await Transfer(self._on_file, service).download_file(source_path, Path(target_path))

    async def service_download_dir(
        self, source_dir: str, target_dir: Path | str, *, service: str | None = None
    ) -> None:
        await Transfer(self._on_file, service).download_dir(source_dir, Path(target_dir))

    # Harbor's own versions of the following methods run the image's `tar`, `find` and `test`.

    async def download_dir_filtered(
        self,
        *,
        source_dir: str,
        target_dir: Path | str,
        include: Sequence[str] | None = None,
        exclude: Sequence[str] | None = None,
        protect: Sequence[str] | None = None,
    ) -> None:
        def is_wanted(member: tarfile.TarInfo) -> bool:
            name = member.name.removeprefix("./")
            matches = filter_paths_by_patterns([name], include=include, exclude=exclude)
            return member.isfile() and (bool(matches) or name in (protect or ()))

        await Transfer(self._on_file).download_dir(source_dir, Path(target_dir), is_wanted)

    async def download_dir_with_exclusions(
        self, *, source_dir: str, target_dir: Path | str, exclude: list[str]
    ) -> None:
        await self.service_download_dir_with_exclusions(source_dir=source_dir, target_dir=target_dir, exclude=exclude)

    async def service_download_dir_with_exclusions(
        self, *, source_dir: str, target_dir: Path | str, exclude: list[str], service: str | None = None
    ) -> None:
        await Transfer(self._on_file, service).download_dir(source_dir, Path(target_dir), without(exclude))

    async def service_is_dir(self, path: str, *, service: str | None = None, user: str | int | None = None) -> bool:
        return await Transfer(self._on_file, service).kind_of(path) == "directory"

    async def _apply_network_policy(self, network_policy: NetworkPolicy) -> None:
        with _faults_for_harbor():
            await self._started().set_network(_network(network_policy))

    async def _capture(self, command: Command) -> ExecResult:
        """As in Docker mode, both streams are reported as `stdout`, and a callback gets whole lines."""
        callback = self._output_callback()
        output = bytearray()
        reported = 0

        async def on_output(_stream: Stream, chunk: bytes) -> None:
            nonlocal reported
            output.extend(chunk)
            while callback and (end := output.find(b"\n", reported) + 1):
                await callback(output[reported:end].decode(errors="replace"), "stdout")
                reported = end

        code = await self._run(command, on_output)
        if callback and reported < len(output):
            await callback(output[reported:].decode(errors="replace"), "stdout")
        return ExecResult(stdout=output.decode(errors="replace") or None, return_code=code)

    async def _run(self, command: Command, on_output: OutputHandler) -> int:
        with _faults_for_harbor():
            return await self._started().run(command, on_output)

    async def _on_file(self, call: FileCall) -> Any:
        with _faults_for_harbor():
            return await self._started().on_file(call)

    def _started(self) -> Sandbox:
        if self._sandbox is None:
            raise RuntimeError("the sandbox has not started")
        return self._sandbox


def _network(policy: NetworkPolicy) -> Network:
    hosts = policy.allowed_hosts if policy.network_mode == NetworkMode.ALLOWLIST else []
    return Network(internet=policy.network_mode == NetworkMode.PUBLIC, allowed_hosts=hosts)


@contextlib.contextmanager
def _faults_for_harbor() -> Iterator[None]:
    try:
        yield
    except FleetError as error:
        raise RuntimeRequestError(str(error)) from error
