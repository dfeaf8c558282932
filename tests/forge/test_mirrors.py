"""Tests the coordinator's mirror of a repository: how it is fetched, and how it recovers from damage."""

import functools
import http.server
import ssl
import subprocess
import threading

import pytest

from tests.harness import certificate, free_port

from . import gitea as gitea_module
from .clones import LISTING, cloned, home_of, push_and_compare, seen, use_lfs
from .fleet import Fleet
from .gitea import Clone, Gitea, Repository

DAMAGES = {
    "an empty branch": ("refs/heads/main", lambda _: b""),
    "an empty tag": ("refs/tags/v1", lambda _: b""),
    "a branch of zeros": ("refs/heads/main", lambda old: bytes(len(old))),
    "a branch without its commit": ("refs/heads/main", lambda _: b"1" * 40 + b"\n"),
    "cut packed refs": ("packed-refs", lambda old: old[:-30]),
    "an empty HEAD": ("HEAD", lambda _: b""),
    "a config of zeros": ("config", lambda old: bytes(len(old))),
    "empty indexes": ("objects/pack/*.idx", lambda _: b""),
    "cut packs": ("objects/pack/*.pack", lambda old: old[:-30]),
    "zeros within packs": ("objects/pack/*.pack", lambda old: old[:12] + bytes(len(old) - 32) + old[-20:]),
}


def test_a_damaged_mirror_heals_and_repeats_no_event(fleet, app):
    app.git("tag", "v1")
    app.git("push", "--quiet", app.remote, "v1")
    seen(fleet, app.view, app.push(LISTING))
    mirror = home_of(fleet, app.view) / "mirror"
    for name, (pattern, damaged) in DAMAGES.items():
        print(name)
        if pattern == "packed-refs":
            app.git("--git-dir", mirror, "pack-refs", "--all")
        files = list(mirror.glob(pattern))
        assert files
        for file in files:
            file.write_bytes(damaged(file.read_bytes()))
        push_and_compare(fleet, app, {"after": name})
    assert len(fleet.runs(app.view)) == 1 + len(DAMAGES)
    assert fleet.get(f"/v1/repositories/{app.view['id']}/events", limit=200).text.count("refs/tags/v1") == 1


def test_a_damaged_blob_is_not_the_commits_fault(fleet, app):
    seen(fleet, app.view, app.push(LISTING))
    blob = app.git("rev-parse", "HEAD:README")
    for pack in home_of(fleet, app.view).glob("mirror/objects/pack/*.pack"):
        for line in app.git("verify-pack", "--verbose", pack).splitlines():
            if line.startswith(blob):
                with pack.open("r+b") as file:
                    file.seek(int(line.split()[4]) + 4)
                    file.write(bytes(4))
    push_and_compare(fleet, app, {".gitattributes": "README ident"})


@pytest.fixture
def own_fleet(tmp_path):
    (tmp_path / "fleet").mkdir()
    own = Fleet(tmp_path / "fleet")
    yield own
    own.stop()


def local_remote(folder):
    clone = Clone(folder / "clone", f"file://{folder}/plain.git")
    clone.git("init", "--quiet", "--bare", "--initial-branch", "main", folder / "plain.git")
    return clone


def test_git_trusts_the_authorities_of_ssl_cert_dir(own_fleet, tmp_path):
    certificate(tmp_path, "server", "IP:127.0.0.1")
    clone = local_remote(tmp_path)
    clone.push({})
    clone.git("-C", tmp_path / "plain.git", "update-server-info")
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=tmp_path)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem", tmp_path / "server.key")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        (tmp_path / "trusted").mkdir()
        own_fleet.env["SSL_CERT_DIR"] = f"/etc/ssl/certs:{tmp_path}/trusted"
        add = ["repo", "add", f"https://127.0.0.1:{server.server_port}/plain.git", "--forge", "git"]
        assert "certificate" in own_fleet.serve().refused(*add)
        (tmp_path / "ca.pem").rename(tmp_path / "trusted/any name")
        own_fleet.ok(*add)
        server.shutdown()


def test_git_lfs_of_a_remote_on_this_machine(fleet, tmp_path):
    clone = local_remote(tmp_path)
    clone.view = fleet.add(clone.remote, None, "--poll", "1s")
    use_lfs(clone)
    push_and_compare(fleet, clone, LISTING | {"a.bin": "content"})
    fleet.ok("repo", "remove", "plain")


def test_git_lfs_over_ssh(own_fleet, tmp_path, monkeypatch, request):
    port = free_port()
    ssh = f"START_SSH_SERVER = true\nSSH_LISTEN_HOST = 127.0.0.1\nSSH_PORT = {port}"
    monkeypatch.setattr(gitea_module, "SETTINGS", gitea_module.SETTINGS.replace("DISABLE_SSH = true", ssh))
    gitea = Gitea()
    request.addfinalizer(gitea.remove)
    app = Repository(gitea, tmp_path, gitea.user("owner"), private=True)
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "id"], check=True)
    gitea.api(app.owner, "POST", "/user/keys", {"title": "ci", "key": (tmp_path / "id.pub").read_text()})
    hosts = f"-o UserKnownHostsFile={tmp_path}/hosts -o StrictHostKeyChecking=accept-new"
    own_fleet.env["GIT_SSH_COMMAND"] = f"ssh -F none -o IdentitiesOnly=yes -i {tmp_path}/id {hosts}"
    view = own_fleet.serve().add(f"ssh://nobody@127.0.0.1:{port}/{app.name}.git", None, "--poll", "1s")
    use_lfs(app)
    assert seen(own_fleet, view, app.push(LISTING | {"a.bin": "content"})) == cloned(app)
