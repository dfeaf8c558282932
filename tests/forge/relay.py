"""A relay between the Git host and the coordinators. It records each webhook delivery, and can delay or drop it."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

import requests


class Relay(ThreadingHTTPServer):
    def __init__(self, targets, status=502):
        """`targets` gives the addresses that get the next delivery. `status` is the answer if none of them does."""
        super().__init__(("127.0.0.1", 0), Handler)
        self.targets, self.status, self.seen, self.open = targets, status, [], threading.Event()
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.open.set()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def intercept(self, repository, *events):
        """Points the webhook of a connected repository here, for these events."""
        [hook] = repository.api("GET", "/hooks")
        url = self.url + urlsplit(hook["config"]["url"]).path
        repository.api("PATCH", f"/hooks/{hook['id']}", {"config": {"url": url}, "events": events})

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        headers = {name: value for name, value in self.headers.items() if name.startswith(("X-", "Content-Type"))}
        self.server.seen.append((headers, body))
        self.server.open.wait()
        status = self.server.status
        for target in self.server.targets():
            try:
                status = requests.post(target + self.path, headers=headers, data=body, timeout=30).status_code
            except requests.RequestException:
                continue
        self.send_response(status)
        self.end_headers()

    def log_message(self, *_):
        pass
