"""A real registry on the loopback, behind a proxy that counts requests and can refuse them."""

import gzip
import hashlib
import io
import json
import re
import shutil
import socket
import subprocess
import sys
import tarfile
import threading
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import requests

from tests.harness import AS_ROOT, TIMEOUT_S, services, until

DOCKER_HUB_429 = (429, b'{"errors":[{"code":"TOOMANYREQUESTS","message":"pull rate limit reached"}]}')
PLAIN_429 = (429, b"slow down")
MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
INDEX = "application/vnd.docker.distribution.manifest.list.v2+json"


def engines():
    return [services.engine(1), services.engine(2)]


def digest(content):
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def own_architecture():
    ask = ["docker", "--host", services.engine(), "version", "--format", "{{.Server.Arch}}"]
    return subprocess.check_output(ask, text=True).strip()


def layer(version):
    """Busybox, and the file `/version`."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", dereference=True) as tar:
        tar.add(shutil.which("busybox"), "bin/sh")
        entry = tarfile.TarInfo("version")
        entry.size = len(version) + 1
        tar.addfile(entry, io.BytesIO(f"{version}\n".encode()))
    return packed.getvalue()


def small_layer(name):
    """One file, which contains its name."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        entry = tarfile.TarInfo(name)
        entry.size = len(name)
        tar.addfile(entry, io.BytesIO(name.encode()))
    return packed.getvalue()


def compressed(files):
    return gzip.compress(files, 1, mtime=0)


def socket_beside(engine):
    """A new socket in the network namespace that `scripts/services.sh` has made for an Engine."""
    path = Path(engine.removeprefix("unix://"))
    namespace = Path("/run/netns") / f"{path.parent.name}-{path.stem.removeprefix('d')}"
    if not namespace.exists():
        return socket.socket()
    send = "import socket as s; s.send_fds(s.socket(fileno=0), [b'.'], [s.socket().detach()])"
    ours, theirs = socket.socketpair()
    with ours, theirs:
        subprocess.run(
            [*AS_ROOT, "nsenter", f"--net={namespace}", sys.executable, "-c", send], stdin=theirs, check=True
        )
        return socket.socket(fileno=socket.recv_fds(ours, 1, 1)[1][0])


class Proxy(BaseHTTPRequestHandler):
    def do_GET(self):
        registry = self.server.registry
        if registry.held_layer and self.path.endswith(digest(compressed(registry.held_layer))):
            self.rfile.read()  # until the Engine hangs up
            return
        refusal = registry.refusal if self.path != "/v2/" else None
        if (lost := registry.lost_layer) and self.path.endswith(digest(compressed(lost[0]))):
            lost[1]()
            refusal = (400, b"the layer is lost")
        if refusal:
            status, body = refusal
            headers = {"Content-Type": "application/json" if body.startswith(b"{") else "text/plain"}
        else:
            accept = {"Accept": f"{MANIFEST}, {INDEX}, application/vnd.oci.image.manifest.v1+json"}
            answer = requests.get(registry.upstream + self.path, headers=accept, timeout=TIMEOUT_S)
            status, body, headers = answer.status_code, answer.content, answer.headers
        registry.statuses.append(status)
        self.send_response(status)
        for name, value in {**headers, "Content-Length": len(body)}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    def do_HEAD(self):
        self.do_GET()

    def handle(self):
        # The Engine tries TLS first.
        if self.rfile.peek(1).startswith(b"\x16"):
            self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")
        else:
            super().handle()

    def log_message(self, *_):
        pass


class Registry:
    def __init__(self, upstream):
        self.upstream = upstream
        self.port = 0
        self.refusal = None
        self.held_layer = None
        # A layer whose download fails, and a function that is called before each failure.
        self.lost_layer = None
        self.statuses = []

    @property
    def host(self):
        return f"127.0.0.1:{self.port}"

    @contextmanager
    def serving(self, engine):
        """Serves the proxy on an Engine's loopback, at the same port for all Engines."""
        with ThreadingHTTPServer(None, Proxy, bind_and_activate=False) as server:
            server.socket.close()
            server.socket = socket_beside(engine)
            server.socket.bind(("127.0.0.1", self.port))
            server.socket.listen()
            self.port = server.socket.getsockname()[1]
            server.registry = self
            threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
            yield
            server.shutdown()

    def push(self, name, version, upper_layers=()):
        """Moves the tag without any Engine, and returns the image's reference."""
        self.push_image(name, [layer(version), *upper_layers], own_architecture())
        return f"{self.host}/{name}:latest"

    def push_for_platforms(self, name, versions):
        """Like `push`, for a multi-platform image. `versions` has the version for each architecture."""
        images = [
            self.push_image(name, [layer(version)], arch) | {"platform": {"os": "linux", "architecture": arch}}
            for arch, version in versions.items()
        ]
        self.put_manifest(name, {"schemaVersion": 2, "mediaType": INDEX, "manifests": images})
        return f"{self.host}/{name}:latest"

    def push_image(self, name, layers, architecture):
        config = {
            "architecture": architecture,
            "os": "linux",
            "config": {"Env": [f"ORIGIN={self.host}/{name}"]},
            "rootfs": {"type": "layers", "diff_ids": [digest(files) for files in layers]},
        }
        manifest = {
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": self.upload(name, "container.image.v1+json", json.dumps(config).encode()),
            "layers": [self.upload(name, "image.rootfs.diff.tar.gzip", compressed(files)) for files in layers],
        }
        return self.put_manifest(name, manifest)

    def put_manifest(self, name, manifest):
        url = f"{self.upstream}/v2/{name}/manifests/latest"
        content = json.dumps(manifest).encode()
        kind = manifest["mediaType"]
        requests.put(url, content, headers={"Content-Type": kind}, timeout=TIMEOUT_S).raise_for_status()
        return {"mediaType": kind, "size": len(content), "digest": digest(content)}

    def upload(self, name, kind, content):
        url = requests.post(f"{self.upstream}/v2/{name}/blobs/uploads/", timeout=TIMEOUT_S).headers["Location"]
        requests.put(url, content, params={"digest": digest(content)}, timeout=TIMEOUT_S).raise_for_status()
        return {"mediaType": f"application/vnd.docker.{kind}", "size": len(content), "digest": digest(content)}


@contextmanager
def running_registry(folder):
    config = folder / "registry.yaml"
    storage = {"filesystem": {"rootdirectory": str(folder / "registry")}}
    config.write_text(json.dumps({"version": "0.1", "storage": storage, "http": {"addr": "127.0.0.1:0"}}))
    log = folder / "registry.log"
    with log.open("w") as out, subprocess.Popen(["docker-registry", "serve", config], stdout=out, stderr=out) as server:
        try:
            address = until("the registry listens", lambda: re.search(r"listening on ([\d.:]+)", log.read_text()))
            registry = Registry(f"http://{address[1]}")
            with ExitStack() as proxies:
                for engine in engines():
                    proxies.enter_context(registry.serving(engine))
                yield registry
        finally:
            server.terminate()
