"""Servers that follow a script, so that they can be slow or broken in any way. `world.py` runs them.

A request for `/NAME/…` gets the script FOLDER/scripts/NAME, which is a pickled list. Bytes in it are sent, a number is
a pause, and a word is a method of `Scripted`. After the script, the server waits for the connection's next request.
"""

import array
import contextlib
import fcntl
import hashlib
import pickle
import socket
import socketserver
import struct
import termios
import time
from pathlib import Path

PORT, TLS_PORT = 8000, 8443
TCP_CLOSE = 7  # the state of a connection that the client has reset


class Server(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, port, folder, tls=None):
        super().__init__(("0.0.0.0", port), Scripted)
        self.scripts, self.tls = Path(folder) / "scripts", tls


class Scripted(socketserver.BaseRequestHandler):
    def handle(self):
        with contextlib.suppress(OSError, EOFError):
            self.request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self.server.tls:
                self.request = self.server.tls.wrap_socket(self.request, server_side=True)
            with self.request, self.request.makefile("rb") as self.reader:
                while True:
                    self.answer()

    def answer(self):
        self.head = self.section()
        for action in pickle.loads((self.server.scripts / self.head.split(b"/")[1].decode()).read_bytes()):
            if isinstance(action, bytes):
                self.request.sendall(action)
            elif isinstance(action, float):
                time.sleep(action)
            else:
                getattr(self, action)()

    def section(self):
        """Reads up to and including an empty line."""
        lines = [self.reader.readline()]
        while lines[-1].strip():
            lines.append(self.reader.readline())
        if not lines[-1]:
            raise EOFError
        return b"".join(lines)

    def echo(self):
        """Answers with the request's head, and the hash of its body as it was sent."""
        headers = dict(line.lower().split(b": ", 1) for line in self.head.splitlines()[1:-1])
        if b"expect" in headers:
            self.request.sendall(b"HTTP/1.1 100 Continue\r\n\r\n")
        body = self.reader.read(int(headers.get(b"content-length", 0)))
        if b"transfer-encoding" in headers:
            while size := int(self.reader.readline(), 16):
                body += self.reader.read(size + 2)[:-2]
            body += self.section()
        text = self.head + hashlib.sha256(body).hexdigest().encode()
        self.request.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(text), text))

    def upgrade(self):
        """Accepts only a request that asks for a WebSocket."""
        if b"\r\nUpgrade: websocket\r\n" not in self.head or b"\r\nConnection: Upgrade\r\n" not in self.head:
            self.request.sendall(b"HTTP/1.1 426 Upgrade Required\r\nContent-Length: 0\r\n\r\n")
            raise EOFError
        self.request.sendall(b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n")

    def reverse(self):
        self.request.sendall(self.reader.readline()[::-1])

    def close(self):
        raise EOFError

    def stall(self):
        self.reader.read()
        raise EOFError

    def reset(self):
        """Waits until the client's kernel has all bytes, because a reset would otherwise cut them at a random place."""
        unacknowledged = array.array("i", [1])
        while unacknowledged[0] and self.request.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0] != TCP_CLOSE:
            time.sleep(0.01)
            fcntl.ioctl(self.request, termios.TIOCOUTQ, unacknowledged)
        self.request.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        raise EOFError
