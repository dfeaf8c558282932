"""Makes blocking calls to the coordinator."""

import contextlib
import functools
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from typing import IO, Any

from anyio.from_thread import BlockingPortal, start_blocking_portal

from ..coordinator import OUTAGE_MAX_S, Coordinator, Endpoint
from ..uploads import upload_archive

# How long an outage is waited out while a person expects an answer: for a first request, whose address may simply be
# wrong, and for the cancellation after an interrupt.
BRIEF_OUTAGE_S = 3


@dataclass(frozen=True)
class Session:
    """The requests run in a thread with its own event loop, because a notebook's thread already runs one."""

    portal: BlockingPortal
    coordinator: Coordinator

    def request(self, method: str, path: str, **options: Any) -> Any:
        return self.portal.call(functools.partial(self.coordinator.request, method, path, **options))

    def get(self, path: str, **query: Any) -> Any:
        return self.request("GET", path, params=query)

    def upload(self, archive: IO[bytes]) -> str:
        return self.portal.call(upload_archive, self.coordinator, archive)


@contextlib.contextmanager
def connect(endpoint: Endpoint, outage_max_s: float = OUTAGE_MAX_S) -> Iterator[Session]:
    """An exception in the block, such as `KeyboardInterrupt`, aborts the request that is under way."""
    coordinator = Coordinator(endpoint, outage_max_s)
    with start_blocking_portal() as portal:
        try:
            yield Session(portal, coordinator)
        finally:
            portal.call(coordinator.http.aclose)


@contextlib.contextmanager
def download(endpoint: Endpoint, path: str, /, **query: Any) -> Iterator[IO[bytes]]:
    """Yields a temporary file with the whole answer, so that a broken download never looks like a short one."""
    with tempfile.TemporaryFile() as file:
        with connect(endpoint) as session:
            session.portal.call(functools.partial(session.coordinator.download, path, file, params=query))
        yield file
