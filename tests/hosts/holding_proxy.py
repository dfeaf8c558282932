"""Stops a worker at one of its calls to the Engine."""

import re
import socket
import threading
from contextlib import suppress
from socketserver import BaseRequestHandler, ThreadingUnixStreamServer

# The end of a `docker load`. A worker may have begun the request long before.
LOAD = rb'(?s).*"RepoTags"'


class HoldingProxy(ThreadingUnixStreamServer):
    """Passes calls on to an Engine, and keeps back the answer to those that match a pattern, until `release`."""

    daemon_threads = True

    def __init__(self, host, pattern):
        super().__init__(str(host.disk.folder / "proxy"), Connection)
        self.engine = host.engine.removeprefix("unix://")
        self.hold(pattern)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def hold(self, pattern):
        self.has_held = threading.Event()
        self.is_released = threading.Event()
        self.pattern = pattern

    def release(self):
        self.is_released.set()

    def server_close(self):
        self.shutdown()
        super().server_close()


class Connection(BaseRequestHandler):
    holds = False

    def handle(self):
        with socket.socket(socket.AF_UNIX) as engine, suppress(OSError):
            engine.connect(self.server.engine)
            threading.Thread(target=self.answer, args=[engine], daemon=True).start()
            while data := self.request.recv(65536):
                self.holds |= bool(re.match(self.server.pattern, data)) and not self.server.is_released.is_set()
                engine.sendall(data)

    def answer(self, engine):
        with suppress(OSError):
            while data := engine.recv(65536):
                if self.holds:
                    self.server.has_held.set()
                    self.server.is_released.wait()
                    self.holds = False
                self.request.sendall(data)
            self.request.shutdown(socket.SHUT_RDWR)
