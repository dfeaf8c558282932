"""Stops a worker at one of its calls to the Engine, or in the middle of a download."""

import re
import socket
import threading
from contextlib import suppress
from socketserver import BaseRequestHandler, ThreadingTCPServer, ThreadingUnixStreamServer
from urllib.parse import urlsplit

# The end of a `docker load`. A worker may have begun the request long before.
LOAD = rb'(?s).*"RepoTags"'


class Proxy:
    """Passes calls on, and keeps back the answer to those that match a pattern, until `release`."""

    daemon_threads = True
    passed_bytes = 0  # how much of such an answer gets through

    def __init__(self, address, upstream, pattern):
        super().__init__(address, Connection)
        self.upstream = upstream
        self.hold(pattern)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def hold(self, pattern):
        self.has_held = threading.Event()
        self.is_released = threading.Event()
        self.pattern = pattern

    def release(self, hangs_up=False):
        """With `hangs_up`, a held call loses its connection instead of getting its answer."""
        self.hangs_up = hangs_up
        self.is_released.set()

    def server_close(self):
        self.shutdown()
        super().server_close()


class HoldingProxy(Proxy, ThreadingUnixStreamServer):
    """Stands before a host's Engine."""

    def __init__(self, host, pattern):
        super().__init__(str(host.disk.folder / "proxy"), host.engine.removeprefix("unix://"), pattern)


class StallingProxy(Proxy, ThreadingTCPServer):
    """Stands before a user's coordinator."""

    passed_bytes = 500_000

    def __init__(self, user, pattern):
        super().__init__(("127.0.0.1", 0), ("127.0.0.1", urlsplit(user.url).port), pattern)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"


class Connection(BaseRequestHandler):
    holds = False
    answered_bytes = 0

    def handle(self):
        with socket.socket(self.server.address_family) as upstream, suppress(OSError):
            upstream.connect(self.server.upstream)
            threading.Thread(target=self.answer, args=[upstream], daemon=True).start()
            while data := self.request.recv(65536):
                self.holds |= bool(re.match(self.server.pattern, data)) and not self.server.is_released.is_set()
                self.answered_bytes = 0
                upstream.sendall(data)

    def answer(self, upstream):
        with suppress(OSError):
            while data := upstream.recv(65536):
                if self.holds and self.answered_bytes >= self.server.passed_bytes:
                    self.server.has_held.set()
                    self.server.is_released.wait()
                    if self.server.hangs_up:
                        break
                    self.holds = False
                self.answered_bytes += len(data)
                self.request.sendall(data)
            self.request.shutdown(socket.SHUT_RDWR)
