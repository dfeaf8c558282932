"""The servers of tests/security, in a network namespace that leads nowhere: `world.py FOLDER`.

It serves FOLDER/files at ports 80 and 443, is the operator's proxy at 3128, and notes each request in FOLDER/requests.
"""

import select
import socket
import ssl
import sys
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

FOLDER = Path(sys.argv[1])


class Handler(SimpleHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def note(self):
        address, port = self.connection.getsockname()
        with (FOLDER / "requests").open("a") as log:
            print(f"{address}:{port}", self.headers["Host"], self.path, self.headers["Proxy-Authorization"], file=log)

    def do_GET(self):
        self.note()
        if self.path.startswith("http://"):
            self.path = "/" + self.path.split("/", 3)[3]
        if not self.path.startswith("/to/"):
            return super().do_GET()
        self.send_response(302)
        self.send_header("Location", f"http://{self.path[4:]}/hello")
        self.send_header("Content-Length", "0")
        return self.end_headers()

    def do_CONNECT(self):
        self.note()
        self.close_connection = True
        with socket.create_connection(("127.0.0.1", 443)) as far:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            other = {far: self.connection, self.connection: far}
            while (ready := select.select(list(other), [], [])[0][0]) and (data := ready.recv(65536)):
                other[ready].sendall(data)


for port in (80, 443, 3128):
    server = ThreadingHTTPServer(("0.0.0.0", port), partial(Handler, directory=FOLDER / "files"))
    if port == 443:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(FOLDER / "world.pem", FOLDER / "world.key")
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
print("ready", flush=True)
sys.stdin.read()
