"""A registry that has one image, busybox, and serves it only with a login. It is a program, because it must listen in
the Engine's network namespace. It prints its address, and ends with its standard input.

    registry.py USER:PASSWORD
"""

import base64
import gzip
import hashlib
import io
import json
import platform
import shutil
import sys
import tarfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"


def digest(data: bytes) -> str:
    return "sha256:" + hashlib.sha256(data).hexdigest()


def descriptor(kind: str, data: bytes) -> dict:
    return {"mediaType": f"application/vnd.docker.{kind}", "size": len(data), "digest": digest(data)}


def image() -> dict[str, bytes]:
    """The parts of the image, keyed by the last segment of their URL paths."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w", dereference=True) as tar:
        tar.add(shutil.which("busybox"), "bin/sh")
    layer = gzip.compress(archive.getvalue(), 1)
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
    rootfs = {"type": "layers", "diff_ids": [digest(archive.getvalue())]}
    config = json.dumps({"architecture": architecture, "os": "linux", "config": {}, "rootfs": rootfs}).encode()
    parts = {
        "config": descriptor("container.image.v1+json", config),
        "layers": [descriptor("image.rootfs.diff.tar.gzip", layer)],
    }
    manifest = json.dumps({"schemaVersion": 2, "mediaType": MANIFEST} | parts).encode()
    return {"latest": manifest} | {digest(data): data for data in [manifest, config, layer]}


class Handler(BaseHTTPRequestHandler):
    parts = image()

    def do_GET(self) -> None:
        body = self.parts.get(self.path.split("/")[-1], b"{}")
        if self.headers["Authorization"] == "Basic " + base64.b64encode(sys.argv[1].encode()).decode():
            self.send_response(200)
            self.send_header("Content-Type", MANIFEST)
            self.send_header("Docker-Content-Digest", digest(body))
        else:
            body = b'{"errors": [{"code": "UNAUTHORIZED", "message": "authentication required"}]}'
            self.send_response(401)
            self.send_header("Content-Type", "application/json")
            self.send_header("WWW-Authenticate", 'Basic realm="test"')
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    do_HEAD = do_GET


if __name__ == "__main__":
    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    print(f"127.0.0.1:{server.server_port}", flush=True)
    sys.stdin.read()
