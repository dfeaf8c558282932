"""Runs inside a container: `fetch.py COMMANDS`.

COMMANDS is a JSON object of shell scripts. Each runs in a new directory, and gets a line with its name, whether it has
succeeded, and the files that it has left. `fetch.py CLIENT URL...` is one of the clients in Python.
"""

import hashlib
import json
import shutil
import socket
import subprocess
import sys
import tempfile
import urllib.parse
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path


def run(name, script):
    folder = Path(tempfile.mkdtemp())
    done = subprocess.run(["sh", "-ec", script], cwd=folder, capture_output=True, timeout=120, check=False)
    files = {file.name: describe(file.read_bytes()) for file in folder.iterdir()}
    said = done.stderr.decode(errors="replace")[-200:]
    return "fetched " + json.dumps([name, done.returncode == 0, files, said])


def describe(content):
    text = content[:300] if content.isascii() else "binary"
    return f"{len(content)} bytes, {text}, {hashlib.sha256(content).hexdigest()[:16]}"


def with_urllib(url, timeout=None):
    with urllib.request.urlopen(url, timeout=timeout and float(timeout)) as response, Path("out").open("wb") as out:
        shutil.copyfileobj(response, out)


def with_session(*urls):
    """With a proxy, this client uses one connection for all hosts."""
    from pip._vendor import requests  # noqa: PLC0415 - the other clients start faster without it

    with requests.Session() as session:
        Path("out").write_bytes(b"".join(session.get(url).content for url in urls))


def with_upgrade(url):
    """Sends its upgrade to the proxy as an ordinary request, and then speaks another protocol."""
    host = urllib.parse.urlsplit(url)
    proxy = not urllib.request.proxy_bypass(host.hostname) and urllib.request.getproxies().get("http")
    peer = urllib.parse.urlsplit(proxy or url)
    headers = f"Host: {host.netloc}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
    with socket.create_connection((peer.hostname, peer.port)) as connection, connection.makefile("rb") as reader:
        connection.sendall(f"GET {url if proxy else host.path} HTTP/1.1\r\n{headers}\r\n".encode())
        head = b"".join(iter(reader.readline, b"\r\n"))
        connection.sendall(b"\x81\x00 no HTTP\n")
        Path("out").write_bytes(head + reader.read())


if len(sys.argv) > 2:
    globals()[f"with_{sys.argv[1]}"](*sys.argv[2:])
else:
    scripts = json.loads(Path(sys.argv[1]).read_text())
    with ThreadPoolExecutor(4) as pool:
        print(*pool.map(run, scripts, scripts.values()), sep="\n")
