"""Runs nginx in front of a coordinator, with the shipped configuration and its own certificate."""

import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.harness import TIMEOUT_S, until

SHIPPED = Path(__file__).parents[2] / "deploy/nginx/longshore.conf"
TEMPORARY = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]


def certificate(home: Path) -> Path:
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem"
    names = "-subj /CN=test -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE"
    subprocess.run(f"{command} {names}".split(), cwd=home, check=True, capture_output=True)
    return home / "cert.pem"


@contextmanager
def nginx(home: Path, coordinator: str, without: str = "") -> Iterator[str]:
    """Yields the address at which nginx serves the coordinator. `without` names a directive to leave out."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    site, work = SHIPPED.read_text(), home / address.replace(":", "-")
    work.mkdir()
    own = {"127.0.0.1:7420": coordinator.removeprefix("http://"), "443": address, "/etc/ssl/longshore": str(home)}
    for shipped, ours in own.items():
        assert f" {shipped}" in site
        site = site.replace(f" {shipped}", f" {ours}")
    assert without in site
    paths = "".join(f"{name}_temp_path {work}/{name};" for name in TEMPORARY)
    settings = f"daemon off; master_process off; pid {work}/pid; events {{}}"
    (work / "nginx.conf").write_text(f"{settings} http {{ access_log off; {paths}\n{site.replace(without, '')} }}")
    process = subprocess.Popen(["nginx", "-e", "stderr", "-c", str(work / "nginx.conf")])
    try:
        # nginx writes its pid file once it is listening.
        until("nginx has started", lambda: (work / "pid").exists() or process.poll() is not None)
        assert process.poll() is None
        yield f"https://{address}/longshore"
    finally:
        process.terminate()
        process.wait(TIMEOUT_S)
