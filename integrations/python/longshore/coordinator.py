"""Sends HTTP requests to the coordinator, and classifies their errors."""

import contextlib
import functools
import json
import logging
import os
import sys
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any, Self

import anyio
import httpx

from .errors import FleetError, RefusedError

# Longer than a coordinator waits for a worker, and than the interval between two keep-alive messages of a stream.
TIMEOUT = httpx.Timeout(120, connect=15)
# How long a request is retried. This covers a restart or a failover, and is shorter than a sandbox's lease.
OUTAGE_MAX_S = 300
RETRY_PAUSE_S = 1
# What a proxy or a standby answers while there is no leader.
OUTAGE_STATUSES = {408, 502, 503, 504}
# The status for a lost sandbox, and the RPC codes for one that is lost, unreachable or has ended.
FAULT_CODES = {410, "internal", "unavailable"}
# The code of an error about a sandbox that has ended by its own doing, for example at its `disk` limit.
SANDBOX_FAILED = "sandbox_failed"
LOOPBACK_HOSTS = {"localhost", "127.0.0.1", "::1"}

# Loading the certificates blocks the event loop, so all sandboxes share them.
tls_context = functools.cache(httpx.create_ssl_context)


@dataclass(frozen=True)
class Endpoint:
    """The coordinator's addresses, and the user's token."""

    api_url: str
    sandbox_url: str
    key: str = field(repr=False)
    is_e2b: bool = True
    """Whether `api_url` is that of the E2B routes, which take the token in a header of their own."""

    def __post_init__(self) -> None:
        if not self.api_url.startswith(("http://", "https://")):
            raise RuntimeError(f"the coordinator's address must begin with http:// or https://, but is {self.api_url}")

    @classmethod
    def from_environment(cls) -> Self:
        """A token is only ever paired with the address of its own family of variables."""
        if api_url := os.environ.get("E2B_API_URL", "").rstrip("/"):
            sandbox_url = os.environ.get("E2B_SANDBOX_URL") or f"{api_url}/sandbox"
            key = os.environ.get("E2B_API_KEY")
        elif fleet := named_fleet(None):
            url, key = fleet
            api_url = f"{url}/e2b"
            sandbox_url = f"{api_url}/sandbox"
        else:
            raise RuntimeError(
                "run `longshore login URL`, set LONGSHORE_COORDINATOR and LONGSHORE_TOKEN, "
                'or run: eval "$(longshore sandbox env)"'
            )
        return cls(api_url, sandbox_url.rstrip("/"), (key or "none").strip())

    @classmethod
    def for_runs(cls, url: str | None, token: str | None) -> Self:
        """Finds the coordinator as the command line does: by argument, variable or login, or as `longshore up`."""
        url, found = named_fleet(url) or ((address_of_up() or "").rstrip("/"), os.environ.get("LONGSHORE_TOKEN"))
        if not url:
            hint = "start `longshore up`, or set LONGSHORE_COORDINATOR, or run `longshore login URL`"
            raise RuntimeError(f"no coordinator is named: {hint}")
        # The address becomes part of a link, which is saved with a notebook.
        if httpx.URL(url).userinfo:
            raise RuntimeError("the coordinator's address has a user or a password; set LONGSHORE_TOKEN instead")
        key = (token or found or "").strip()
        # The HTTP client's own error would quote the token.
        if not (key.isascii() and key.isprintable()):
            raise RuntimeError("the token must consist of printable ASCII characters")
        return cls(url, f"{url}/e2b/sandbox", key, is_e2b=False)

    def credentials(self) -> dict[str, str]:
        if self.is_e2b:
            return {"X-API-Key": self.key}
        return {"Authorization": f"Bearer {self.key}"} if self.key else {}


def named_fleet(url: str | None) -> tuple[str, str | None] | None:
    """The address that an argument, the environment or `longshore login` names, with its token. `local` names none."""
    url = (url or os.environ.get("LONGSHORE_COORDINATOR") or "").rstrip("/")
    if not url:
        return saved_login()
    if url == "local":
        return None
    if token := os.environ.get("LONGSHORE_TOKEN"):
        return url, token
    # The saved token goes only to its own address. Whoever names an address needs no readable state directory.
    with contextlib.suppress(RuntimeError):
        if (saved := saved_login()) and saved[0] == url:
            return saved
    return url, None


def saved_login() -> tuple[str, str | None] | None:
    """The address and the token that `longshore login` has saved."""
    path = state_directory() / "login.json"
    try:
        login = json.loads(path.read_bytes())
        return login["coordinator"].rstrip("/"), login.get("token")
    except FileNotFoundError, NotADirectoryError:
        return None
    except OSError, ValueError, LookupError, TypeError, AttributeError:
        # The cause could quote the token.
        raise RuntimeError(f"{path} cannot be read; replace it with `longshore login URL`") from None


def state_directory() -> Path:
    states = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")
    return Path(os.environ.get("LONGSHORE_STATE") or Path(states, "longshore"))


def address_of_up() -> str | None:
    """`longshore up` locks its address file while it runs. The address in an unlocked file is stale."""
    if sys.platform == "win32":
        return None
    import fcntl

    try:
        with (state_directory() / "up/address").open() as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return file.read()
    except OSError:
        pass
    return None


class Coordinator:
    """A pool of connections to the coordinator."""

    def __init__(self, endpoint: Endpoint | None = None, outage_max_s: float = OUTAGE_MAX_S) -> None:
        self.endpoint = endpoint or Endpoint.from_environment()
        self.credentials = self.endpoint.credentials()
        self.outage_max_s = outage_max_s
        # As in the command line, a proxy from the environment is not used to reach `longshore up`.
        uses_proxy = self.endpoint.is_e2b or httpx.URL(self.endpoint.api_url).host not in LOOPBACK_HOSTS
        limits = httpx.Limits(max_connections=None)
        self.http = httpx.AsyncClient(timeout=TIMEOUT, limits=limits, verify=tls_context(), trust_env=uses_proxy)

    async def request(self, method: str, path: str, *, idempotency_key: str | None = None, **options: Any) -> Any:
        """Returns the answer's JSON. The request must be idempotent, because it is repeated during an outage."""
        url = self.endpoint.api_url + path
        headers = self.credentials | ({"Idempotency-Key": idempotency_key} if idempotency_key else {})
        response = await self.retrying(lambda: self.http.request(method, url, headers=headers, **options))
        return response.json() if response.content else None

    async def download(self, path: str, file: IO[bytes], **options: Any) -> None:
        """Streams the answer to a GET into `file`, and rewinds the file. A broken download starts again."""

        async def send() -> httpx.Response:
            file.seek(0)
            file.truncate()
            url = self.endpoint.api_url + path
            async with self.http.stream("GET", url, headers=self.credentials, **options) as response:
                if response.is_success:
                    async for chunk in response.aiter_bytes():
                        file.write(chunk)
                else:
                    await response.aread()
            return response

        await self.retrying(send)
        file.seek(0)

    async def retrying(self, send: Callable[[], Awaitable[httpx.Response]]) -> httpx.Response:
        """Repeats an idempotent request during an outage, and raises the error in its response."""
        # The time until a connection breaks is not counted: the coordinator may have spent it on a long build.
        outage_s = 0.0
        while outage_s < self.outage_max_s:
            began = time.monotonic()
            try:
                response = await send()
            except httpx.TransportError as error:
                reason = repr(error)
                if isinstance(error, httpx.TimeoutException | httpx.ConnectError):
                    outage_s += time.monotonic() - began
            else:
                if response.status_code not in OUTAGE_STATUSES:
                    check(response)
                    return response
                reason = f"HTTP {response.status_code}"
            warn_once(f"waiting for the coordinator at {self.endpoint.api_url}: {reason}")
            await anyio.sleep(RETRY_PAUSE_S)
            outage_s += RETRY_PAUSE_S
        raise FleetError(f"the coordinator at {self.endpoint.api_url} does not answer: {reason}")


def check(response: httpx.Response) -> None:
    """Raises the error in a response, which may also be a proxy's page."""
    if response.is_success:
        return
    try:
        error = error_from(response.json())
    except ValueError, KeyError, TypeError:
        error = RefusedError(f"HTTP {response.status_code}: {response.text[:200]}", response.status_code)
    is_own_doing = isinstance(error, RefusedError) and error.code == SANDBOX_FAILED
    raise FleetError(str(error)) if response.is_server_error and not is_own_doing else error


def error_from(body: dict[str, Any]) -> FleetError | RefusedError:
    if "code" not in body:
        # The routes below /v1 answer with problem details.
        message, hint = body["error"]["message"], body["error"].get("hint")
        return RefusedError(f"{message}\nhint: {hint}" if hint else message, body["status"])
    if body.get("sandboxFailed"):
        return RefusedError(body["message"], SANDBOX_FAILED)
    return FleetError(body["message"]) if body["code"] in FAULT_CODES else RefusedError(body["message"], body["code"])


@functools.lru_cache(maxsize=32)
def warn_once(message: str) -> None:
    """Hundreds of tasks may wait for the same reason."""
    logging.getLogger("longshore").warning(message)
