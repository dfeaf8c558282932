"""The servers of tests/security, in a network namespace that leads nowhere: `world.py FOLDER`.

It serves FOLDER/files at ports 80 and 443, is the operator's proxy at 3128, and notes each request in FOLDER/requests.
Its name server knows no name, and notes each query in FOLDER/lookups. It also runs the servers of `scripted.py`.
"""

import select
import socket
import socketserver
import ssl
import struct
import sys
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import scripted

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
        port = int(self.path.split(":")[1])
        if port not in (443, scripted.PORT):
            self.send_error(403)
            return
        with socket.create_connection(("127.0.0.1", port)) as far:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            other = {far: self.connection, self.connection: far}
            while (ready := select.select(list(other), [], [])[0][0]) and (data := ready.recv(65536)):
                other[ready].sendall(data)


class WebServer(ThreadingHTTPServer):
    # With the default of 5, a busy machine drops most of a burst of connections for minutes.
    request_queue_size = 1024


class Names(socketserver.DatagramRequestHandler):
    def handle(self):
        with (FOLDER / "lookups").open("a") as log:
            print(self.packet, file=log)
        self.wfile.write(self.packet[:2] + b"\x81\x83" + self.packet[4:])


class Counter(socketserver.StreamRequestHandler):
    """Notes how many bytes a client has sent. If that was `reset`, the connection is reset."""

    def handle(self):
        sent = self.rfile.read()
        with (FOLDER / "requests").open("a") as log:
            print(len(sent), "bytes", file=log)
        if sent == b"reset":
            self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            socket.close(self.connection.detach())
        else:
            self.wfile.write(b"counted")


silent = socket.create_server(("0.0.0.0", 9001), backlog=1000)  # never answers
for server in (socketserver.UDPServer(("0.0.0.0", 53), Names), socketserver.TCPServer(("0.0.0.0", 9000), Counter)):
    threading.Thread(target=server.serve_forever, daemon=True).start()
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(FOLDER / "world.pem", FOLDER / "world.key")
for server in (scripted.Server(scripted.PORT, FOLDER), scripted.Server(scripted.TLS_PORT, FOLDER, context)):
    threading.Thread(target=server.serve_forever, daemon=True).start()
for port in (80, 443, 3128):
    server = WebServer(("0.0.0.0", port), partial(Handler, directory=FOLDER / "files"))
    if port == 443:
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
print("ready", flush=True)
sys.stdin.read()
