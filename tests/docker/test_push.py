"""`push`, to a real registry with a login. No worker here allows privileges."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.harness import ADMIN, BUSYBOX, certificate, docker, services

PASSWORD = "open-sesame"
HTPASSWD = "ci:$2b$04$KW8T8h6L5VWqNfoFtrL48usK/3pfmof97CHarED7uD0bHPZSmeOUa\n"
LOGIN = {"user": "ci", "secret": "PASSWORD"}


@pytest.fixture
def host(user, registry):
    (user.home / "htpasswd").write_text(HTPASSWD)
    (user.home / "key").write_text("k" * 32)
    host = "127.0.0.1:" + registry(auth={"htpasswd": {"realm": "test", "path": "htpasswd"}})
    user.env["LONGSHORE_TOKEN"] = ADMIN
    # This is also the worker's own login.
    docker("--config", user.home, "login", "--username", "ci", "--password", PASSWORD, host)
    user.coordinator("--secrets-key", "key").worker(ADMIN, "--network-allow", host)
    user.ok("secret", "set", "PASSWORD", stdin=PASSWORD)
    return host


def stored(user, digest):
    return json.loads(next(user.home.glob(f"registry/**/{digest.removeprefix('sha256:')}/data")).read_text())


def elsewhere(user, image):
    return docker("--config", user.home, "run", "--rm", "--network", "none", image, engine=services.engine(2))


@pytest.mark.short
def test_another_engine_runs_a_built_image(user, host):
    dockerfile = f"FROM {BUSYBOX} AS a\nRUN echo built >/made\nFROM {BUSYBOX}\nCOPY --from=a /made /\nCMD cat /made"
    user.write("app", {"Dockerfile": dockerfile})
    ended = user.run(
        {"name": "version", "run": "echo tag=1.2 >>$LONGSHORE_OUTPUT"},
        {
            "image": {"build": "app"},
            "push": {"to": [host + "/app:${{ steps.version.tag }}", f"{host}/app"], "login": LOGIN},
        },
        {"name": "deploy", "command": ["echo", "deploying", "${{ steps.s.digest }}"]},
    )
    values = ended.steps["s"]["outputs"]["values"]
    assert f"deploying {values['digest']}" in ended.text
    for name in (values["image"], f"{host}/app:1.2", f"{host}/app:latest"):
        assert elsewhere(user, name) == "built"


@pytest.mark.parametrize("cache", [False, True])
def test_the_files_of_a_step_get_an_entrypoint_and_nothing_of_the_pipeline(user, host, cache):
    push = {"to": f"{host}/files", "login": LOGIN, "entrypoint": ["sh", "-c", "echo $(ls; id -u) $MODE"]}
    push |= {"workdir": "/app", "user": "tester", "env": {"MODE": "live"}, "labels": {"a.b": "c"}}
    ended = user.run(
        {"name": "a", "run": "mkdir /app; touch /app/old /app/one", "env": {"PRIVATE": "x"}, "cache": cache},
        {"name": "b", "from": "a", "run": "mv /app/old /app/two"},
        {"from": "b", "push": push},
        {"name": "sibling", "from": "b", "run": "touch /app/wrong"},
    )
    assert {ended.outcome(step) for step in ended.steps} == {"passed"}
    assert elsewhere(user, push["to"]) == "one two 1000 live"
    manifest = stored(user, ended.steps["s"]["outputs"]["values"]["digest"])
    config = stored(user, manifest["config"]["digest"])["config"]
    assert (config["Env"], config["Labels"]) == (["PATH=/usr/bin:/bin", "MODE=live"], {"a.b": "c"})


def test_a_cached_parent_is_built_again_from_changed_sources(user, host):
    parent = {"name": "a", "run": "cp /app/code /program", "cache": {"key": host[-5:]}}
    parent["sources"] = [{"path": "app", "target": "/app"}]
    for version, is_hit in [("old", False), ("newer", False), ("old", True)]:
        user.write("app", {"code": version})
        push = {"to": f"http://{host}/app:{version}", "login": LOGIN, "command": ["cat", "/app/code", "/program"]}
        ended = user.run(parent, {"from": "a", "push": push})
        assert elsewhere(user, ended.steps["s"]["outputs"]["values"]["image"]) == version * 2
        assert ended.steps["a"]["cached"] == is_hit
        assert is_hit or "all its sources count" in user.ok("why", "last", "a")


@pytest.mark.short
def test_a_refused_push_fails_with_its_reason(user, host):
    ended = user.run(
        {"name": "wrong", "push": {"to": f"{host}/app", "login": LOGIN | {"user": "other"}}},
        {"name": "anonymous", "push": {"to": f"{host}/app"}},
        {"name": "unlisted", "push": {"to": f"{host}/app", "login": LOGIN}, "network": {"allow": ["other.test"]}},
        {"name": "private", "push": {"to": user.url.removeprefix("http://") + "/app"}},
    )
    assert {ended.outcome(step) for step in ended.steps} == {"failed"}
    assert "401 Unauthorized: authentication required" in user.ok("logs", "last", "wrong")
    assert PASSWORD not in ended.text
    assert ended.observed("unlisted")["refused"] == [host]
    assert "--network-allow" in user.ok("logs", "last", "private")
    assert not list(user.home.glob("registry/**/_manifests"))


class ImmutableTags(BaseHTTPRequestHandler):
    """Has every blob, and refuses a manifest as ECR does."""

    def do_HEAD(self):
        self.send_response(200)
        self.end_headers()

    def do_PUT(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(400)
        self.end_headers()
        error = {"code": "TAG_INVALID", "message": "The image tag '1' already exists, and is immutable."}
        self.wfile.write(json.dumps({"errors": [error]}).encode())


def test_an_immutable_tag_is_named_as_the_reason(user):
    with ThreadingHTTPServer(("127.0.0.1", 0), ImmutableTags) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        host = f"127.0.0.1:{server.server_port}"
        ended = user.run({"push": {"to": f"{host}/app:1"}}, flags=["--network-allow", host])
        server.shutdown()
    assert ended.outcome() == "failed" and "already exists, and is immutable. (TAG_INVALID)" in ended.text


def test_a_registry_needs_a_trusted_certificate(user, registry):
    certificate(user.home, "registry", "DNS:registry.test")
    host = "registry.test:" + registry(tls={"certificate": "registry.pem", "key": "registry.key"})
    step, flags = {"push": {"to": f"{host}/app"}}, ["--network-allow", host]
    untrusted = user.run(step, flags=flags)
    assert untrusted.outcome() == "failed" and "certificate" in untrusted.text
    assert user.run(step, flags=[*flags, "--ca-cert", "ca.pem"]).outcome() == "passed"


@pytest.mark.parametrize(
    ("steps", "message"),
    [
        ([{"push": {"to": "team/app"}}], "is not HOST/REPOSITORY:TAG"),
        ([{"push": {"to": "r.test/app:a+b"}}], "is not a tag"),
        ([{"push": {"to": ["r.test/a", "r.test/b"]}}], "only in their tags"),
        ([{"push": {"to": "r.test/a", "login": "host"}}], "`login` is `worker`, or"),
        ([{"push": {"to": "r.test/a"}, "run": "make"}], "cannot have `run`"),
        ([{"push": {"to": "r.test/a"}}, {"name": "c", "from": "s", "run": "true"}], "which only pushes"),
    ],
)
@pytest.mark.short
def test_a_mistake_is_found_in_the_plan(user, steps, message):
    assert message in user.refused("plan", user.file(*steps))
