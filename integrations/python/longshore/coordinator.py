"""Sends HTTP requests to the coordinator, and classifies their errors."""

import functools
import logging
import os
import time
from dataclasses import dataclass, field
from typing import Any, Self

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

# Loading the certificates blocks the event loop, so all sandboxes share them.
tls_context = functools.cache(httpx.create_ssl_context)


@dataclass(frozen=True)
class Endpoint:
    """The coordinator's addresses, and the user's token."""

    api_url: str
    sandbox_url: str
    key: str = field(repr=False)

    @classmethod
    def from_environment(cls) -> Self:
        """A token is only ever paired with the address of its own family of variables."""
        if api_url := os.environ.get("E2B_API_URL", "").rstrip("/"):
            sandbox_url = os.environ.get("E2B_SANDBOX_URL") or f"{api_url}/sandbox"
            key = os.environ.get("E2B_API_KEY")
        elif url := os.environ.get("LONGSHORE_COORDINATOR", "").rstrip("/"):
            api_url = f"{url}/e2b"
            sandbox_url = f"{api_url}/sandbox"
            key = os.environ.get("LONGSHORE_TOKEN")
        else:
            raise RuntimeError('set LONGSHORE_COORDINATOR and LONGSHORE_TOKEN, or run: eval "$(longshore sandbox env)"')
        if not api_url.startswith(("http://", "https://")):
            raise RuntimeError(f"the coordinator's address must begin with http:// or https://, but is {api_url}")
        return cls(api_url, sandbox_url.rstrip("/"), (key or "none").strip())


class Coordinator:
    """A pool of connections to the coordinator."""

    def __init__(self) -> None:
        self.endpoint = Endpoint.from_environment()
        self.credentials = {"X-API-Key": self.endpoint.key}
        self.http = httpx.AsyncClient(timeout=TIMEOUT, limits=httpx.Limits(max_connections=None), verify=tls_context())

    async def request(self, method: str, path: str, *, idempotency_key: str | None = None, **options: Any) -> Any:
        """Returns the answer's JSON. The request must be idempotent, because it is repeated during an outage."""
        url = self.endpoint.api_url + path
        headers = self.credentials | ({"Idempotency-Key": idempotency_key} if idempotency_key else {})
        # The time until a connection breaks is not counted: the coordinator may have spent it on a long build.
        outage_s = 0.0
        while outage_s < OUTAGE_MAX_S:
            began = time.monotonic()
            try:
                response = await self.http.request(method, url, headers=headers, **options)
            except httpx.TransportError as error:
                reason = repr(error)
                if isinstance(error, httpx.TimeoutException | httpx.ConnectError):
                    outage_s += time.monotonic() - began
            else:
                if response.status_code not in OUTAGE_STATUSES:
                    check(response)
                    return response.json() if response.content else None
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
    except (ValueError, KeyError, TypeError):
        error = RefusedError(f"HTTP {response.status_code}: {response.text[:200]}", response.status_code)
    raise FleetError(str(error)) if response.is_server_error else error


def error_from(body: dict[str, Any]) -> FleetError | RefusedError:
    return FleetError(body["message"]) if body["code"] in FAULT_CODES else RefusedError(body["message"], body["code"])


@functools.lru_cache(maxsize=32)
def warn_once(message: str) -> None:
    """Hundreds of tasks may wait for the same reason."""
    logging.getLogger("longshore").warning(message)
