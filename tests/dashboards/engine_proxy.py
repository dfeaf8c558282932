"""A proxy between one worker and the Docker Engine. The suite has only one Engine, but each worker needs its own faults
and its own disk."""

import contextlib
import http.client
import json
import re
import socket
import socketserver
import threading
import time
from pathlib import Path

# A client writes a request's head in one call, so the head is always at the start of a read.
REQUEST = re.compile(rb"(?:GET|POST) (?:/v[\d.]+)?/(info|commit)\b")


class EngineProxy(socketserver.ThreadingUnixStreamServer):
    """Passes everything on, but names `disk` as the Engine's data directory. Set an attribute to stage a fault."""

    daemon_threads = True
    request_queue_size = 128  # a worker opens a connection for each call

    def __init__(self, path: Path, engine: str, disk: Path) -> None:
        super().__init__(str(path), Connection)
        self.engine, self.disk = engine, disk
        self.away = False
        self.commit_delay_s = 0
        self.refuses_commits = False  # two of three
        self.commits = 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def connect(self) -> socket.socket:
        engine = socket.socket(socket.AF_UNIX)
        engine.connect(self.engine)
        return engine

    def info(self) -> dict:
        with contextlib.closing(http.client.HTTPConnection("engine")) as engine:
            engine.sock = self.connect()
            engine.request("GET", "/info")
            return json.load(engine.getresponse()) | {"DockerRootDir": str(self.disk)}


class Connection(socketserver.BaseRequestHandler):
    server: EngineProxy

    def handle(self) -> None:
        with contextlib.suppress(OSError), self.server.connect() as engine:
            answers = threading.Thread(target=self.pass_answers, args=[engine], daemon=True)
            answers.start()
            try:
                self.pass_requests(engine)
            finally:
                engine.shutdown(socket.SHUT_WR)
                answers.join()

    def pass_requests(self, engine: socket.socket) -> None:
        proxy = self.server
        while (data := self.request.recv(1 << 16)) and not proxy.away:
            call = REQUEST.match(data)
            if call and call[1] == b"info":
                return self.answer("200 OK", proxy.info())
            if call:
                proxy.commits += 1
                if proxy.refuses_commits and proxy.commits % 3:
                    return self.answer("500 Internal Server Error", {"message": "a staged fault"})
                time.sleep(proxy.commit_delay_s)
            engine.sendall(data)

    def pass_answers(self, engine: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := engine.recv(1 << 16):
                self.request.sendall(data)
        with contextlib.suppress(OSError):
            self.request.shutdown(socket.SHUT_RDWR)

    def answer(self, status: str, body: dict) -> None:
        text = json.dumps(body)
        head = f"HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {len(text)}\r\n"
        self.request.sendall(f"{head}Connection: close\r\n\r\n{text}".encode())
