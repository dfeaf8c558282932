"""With `--ca-cert`, this machine's curl, git, Python and Node trust a server inside the step's own container."""

import re

import pytest
from harness import ADMIN, BUSYBOX, certificate
from make_image import shell

IMAGE = "longshore-test/tls-clients:latest"
CLIENTS = ["curl", "git", "python", "node"]

# Serves a repository with a certificate of each authority in its arguments, and prints which clients trust it.
CHECK = """
import functools, http.server, ssl, subprocess, sys, threading
for authority in sys.argv[1:]:
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory="/repository")
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(f"/{authority}/server.pem", f"/{authority}/server.key")
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = f"https://127.0.0.1:{server.server_port}/"
    for client, command in {
        "curl": ["curl", "-fsS", url],
        "git": ["git", "ls-remote", url],
        "python": ["python3", "-c", f"import urllib.request as r; r.urlopen('{url}')"],
        "node": ["node", "-e", f"require('https').get('{url}', () => process.exit())"],
    }.items():
        if subprocess.run(command, stdout=subprocess.DEVNULL).returncode == 0:
            print(f"{client} trusts {authority}", flush=True)
"""

BUILD = f"""
    container=$(docker create {BUSYBOX} true); docker export $container | tar x; docker rm $container
    python=$(/usr/bin/python3 -c 'import os; print(os.path.dirname(os.__file__))')
    programs="$(command -v curl) $(command -v git) $(git --exec-path)/git-remote-https /usr/bin/python3 /bin/bash"
    libraries=$(ldd $programs $(command -v node) $python/lib-dynload/_ssl* | grep -o '[[:space:]]/[^ ]*' | sort -u)
    for file in $programs $libraries; do install -D $file .$file; done
    install -D $(command -v node) usr/bin/node
    # Debian's Node loads some of its own modules from files.
    modules=$(ls -d /usr/share/nodejs/acorn* /usr/share/nodejs/cjs-* /usr/share/nodejs/undici* \
        /usr/share/nodejs/minimatch 2>/dev/null || true)
    tar c --exclude 'config-*' --exclude test $python $modules | tar x
    install -D public/ca.pem etc/ssl/certs/ca-certificates.crt
    git init -q --bare repository; git -C repository update-server-info
    chmod -R a+rX .; tar c . | docker import - {IMAGE}"""


@pytest.fixture(scope="module")
def company(tmp_path_factory):
    """Builds an image that trusts the authority `public`, and returns the folder of the operator's authority."""
    root = tmp_path_factory.mktemp("image")
    for name in ["company", "public", "stranger"]:
        (root / name).mkdir()
        new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -addext keyUsage=keyCertSign"
        shell(f"{new} -subj /CN={name} -keyout ca.key -out ca.pem", root / name)
        certificate(root / name, "server", "IP:127.0.0.1")
    (root / "check.py").write_text(CHECK)
    shell(BUILD, root)
    return root / "company"


def trusting(authority, text):
    return re.findall(rf"(\w+) trusts {authority}", text)


def test_steps_and_sandboxes_trust_the_operators_authority_and_their_own(user, company):
    user.env |= {"LONGSHORE_TOKEN": ADMIN, "LONGSHORE_CA_CERT": str(company / "ca.pem")}
    user.coordinator().worker(ADMIN, "--slots", "1")
    check = {"run": "python3 /check.py company public stranger"}
    child = {"name": "child", "from": "s", "user": "1000", "env": {"NODE_EXTRA_CA_CERTS": "/stranger/ca.pem"}}
    user.run(check | {"image": IMAGE}, check | child)
    log = user.ok("logs", "last", "s")
    assert [trusting(name, log) for name in ["company", "public", "stranger"]] == [CLIENTS, CLIENTS, []]
    log = user.ok("logs", "last", "child")
    assert [trusting(name, log) for name in ["company", "stranger"]] == [CLIENTS, ["node"]]

    sandbox = user.ok("sandbox", "create", IMAGE, "--network", "none").split()[-1]
    assert trusting("company", user.ok("sandbox", "exec", sandbox, "--", "python3", "/check.py", "company")) == CLIENTS
    user.ok("sandbox", "rm", sandbox)


@pytest.mark.short
def test_only_the_certificates_of_the_file_reach_a_step(user):
    certificate(user.home, "server", "IP:127.0.0.1")
    authority = (user.home / "ca.pem").read_text()
    (user.home / "both.pem").write_text((user.home / "ca.key").read_text() + authority)
    script = f"grep -qF {authority.splitlines()[1]} $SSL_CERT_FILE; ! grep PRIVATE $SSL_CERT_FILE /dev/longshore/*.pem"
    pipeline = user.file({"run": script})
    user.ok("run", pipeline, "--ca-cert", "both.pem")
    assert "no certificate in PEM" in user.refused("run", pipeline, "--ca-cert", "ca.key")
