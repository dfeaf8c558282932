"""The life of one sandbox."""

import contextlib
import threading
import uuid
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Self

import anyio
import httpx

from .commands import Command, Execution, OutputHandler
from .coordinator import RETRY_PAUSE_S, SANDBOX_FAILED, TIMEOUT, Coordinator, tls_context, warn_once
from .errors import FleetError, RefusedError
from .files import FileCall
from .project import Project
from .uploads import Uploads

# A sandbox ends this long after its harness has crashed. Until then the lease is renewed.
LEASE_S = 600
# The coordinator sends nothing while it pulls and builds images, which can take hours.
CREATE_TIMEOUT = httpx.Timeout(6 * 3600, connect=TIMEOUT.connect)
# How long cleanup waits for the coordinator. After that, the sandbox ends with its lease.
CLOSE_TIMEOUT_S = 30


@dataclass(frozen=True)
class Network:
    """What a sandbox may reach outside itself."""

    internet: bool = False
    allowed_hosts: Sequence[str] = ()

    def json(self) -> dict[str, Any]:
        return {} if self.internet else {"denyOut": ["0.0.0.0/0"], "allowOut": list(self.allowed_hosts)}


@dataclass(frozen=True)
class SandboxSpec:
    source: Project | str
    """A compose project, or the name of a template or an image."""
    network: Network
    metadata: dict[str, str] = field(default_factory=dict)


class Sandbox:
    """A running sandbox.

    After a fault of the fleet, every later call raises that fault again, and so does `close`. Agents and scorers often
    catch all exceptions, and a damaged run would otherwise get a score.
    """

    def __init__(self, coordinator: Coordinator, created: dict[str, Any]) -> None:
        self.id: str = created["sandboxID"]
        self.services: list[str] = created.get("services", [])
        """The main service comes first. A sandbox from a plain template has none."""
        self._coordinator = coordinator
        self._path = f"/sandboxes/{self.id}"
        self._token: str = created["envdAccessToken"]
        self._fault: str | None = None
        self._closed = threading.Event()
        # A thread keeps the lease even while a task blocks the event loop.
        threading.Thread(target=self._renew_lease, daemon=True).start()

    @classmethod
    async def create(cls, spec: SandboxSpec, uploads: Uploads) -> Self:
        """Waits for as long as the fleet has no room."""
        coordinator = Coordinator()
        try:
            while True:
                try:
                    return cls(coordinator, await request_sandbox(coordinator, spec, uploads))
                except RefusedError as error:
                    if error.code != httpx.codes.TOO_MANY_REQUESTS:
                        raise
                    warn_once(f"waiting for a sandbox: {error}")
                await anyio.sleep(RETRY_PAUSE_S)
        except BaseException:
            with anyio.CancelScope(shield=True):
                await coordinator.http.aclose()
            raise

    def id_of(self, service: str | None) -> str:
        if service is not None and service not in self.services:
            raise ValueError(f"the sandbox has no service `{service}`")
        return f"{self.id}-{service}" if service else self.id

    async def run(self, command: Command, on_output: OutputHandler) -> int:
        """Returns the command's exit code. A command is never started twice."""
        headers = {"E2b-Sandbox-Id": self.id_of(command.service), "X-Access-Token": self._token}
        url = self._coordinator.endpoint.sandbox_url
        execution = Execution(self._coordinator.http, url, headers, command, on_output)
        with self._recording_faults():
            try:
                return await execution.run()
            except httpx.ConnectError, httpx.ConnectTimeout:
                # Only a request that was never sent is safe to repeat.
                if execution.pid is not None:
                    raise
            await self._wait_for_coordinator()
            return await execution.run()

    async def on_file(self, call: FileCall) -> Any:
        """Raises an `OSError` for what the container's files do not allow."""
        with self._recording_faults():
            return await call.send(self._coordinator, self.id_of(call.service))

    async def set_network(self, network: Network) -> None:
        with self._recording_faults():
            await self._request("PUT", "/network", json=network.json())

    def raise_fault(self) -> None:
        """Raises the sandbox's first fault, if it has had one."""
        if self._fault is not None:
            raise FleetError(self._fault)

    async def close(self) -> None:
        """Removes the sandbox, and then raises its fault if it has had one."""
        if self._closed.is_set():
            return
        self._closed.set()
        with anyio.move_on_after(CLOSE_TIMEOUT_S, shield=True):
            # The loss of one service may have failed the last command in another, without failing a call.
            with contextlib.suppress(FleetError, RefusedError), self._recording_faults():
                await self._coordinator.request("GET", self._path)
            with contextlib.suppress(FleetError, RefusedError):
                await self._coordinator.request("DELETE", self._path)
        with anyio.CancelScope(shield=True):
            await self._coordinator.http.aclose()
        self.raise_fault()

    async def _wait_for_coordinator(self) -> None:
        try:
            await self._request("GET")
        except anyio.get_cancelled_exc_class():
            self._fault = self._fault or "the task ran out of time while the coordinator did not answer"
            raise

    async def _request(self, method: str, path: str = "", **options: Any) -> None:
        try:
            await self._coordinator.request(method, self._path + path, **options)
        except RefusedError as error:
            if error.code == httpx.codes.NOT_FOUND:
                raise FleetError(str(error)) from None
            if error.code != SANDBOX_FAILED:
                raise

    @contextlib.contextmanager
    def _recording_faults(self) -> Iterator[None]:
        self.raise_fault()
        try:
            yield
        except FleetError as error:
            self._fault = self._fault or str(error)
            raise
        except httpx.HTTPError as error:
            self._fault = self._fault or f"the connection to sandbox {self.id} broke: {error!r}"
            raise FleetError(self._fault) from error

    def _renew_lease(self) -> None:
        url = f"{self._coordinator.endpoint.api_url}{self._path}/timeout"
        while not self._closed.wait(LEASE_S / 10):
            with contextlib.suppress(httpx.HTTPError):
                httpx.post(url, json={"timeout": LEASE_S}, headers=self._coordinator.credentials, verify=tls_context())


async def request_sandbox(coordinator: Coordinator, spec: SandboxSpec, uploads: Uploads) -> Any:
    """Asks for a sandbox once. If an answer is lost, the idempotency key prevents a second sandbox."""

    async def post(**source: Any) -> Any:
        body = {"timeout": LEASE_S, "network": spec.network.json(), "metadata": spec.metadata, **source}
        key = uuid.uuid4().hex
        return await coordinator.request("POST", "/sandboxes", json=body, idempotency_key=key, timeout=CREATE_TIMEOUT)

    if isinstance(spec.source, str):
        return await post(templateID=spec.source)
    project = spec.source
    archive = await uploads.ensure(coordinator, project.files)
    extras = {"project": archive, "compose": project.files.name, "main": project.main, "variables": project.variables}
    if not project.limits_memory:
        # Docker would set no limit, so a sandbox's small default could fail a correct solution.
        try:
            return await post(longshore=extras | {"grows": True})
        except RefusedError as error:
            # An older coordinator has no other way to say that it lacks the field.
            if "unknown field `grows`" not in str(error):
                raise
    return await post(longshore=extras)
