"""Each fault produces its own error message, and does not affect other repositories."""

import contextlib
import os
import select
import socket
import socketserver
import threading

import pytest
import requests

from tests.harness import ADMIN, until

from .fleet import Fleet, pipeline
from .gitea import Clone, Repository
from .relay import Relay

CI = ".longshore/ci.yaml"


def test_a_repository_that_cannot_be_used_is_not_added(gitea, fleet, tmp_path):
    own = Repository(gitea, tmp_path, gitea.user("owner"), private=True)
    own.push({"README": ""})
    good, reading = (gitea.token(own.owner, [f"{it}:repository"])["sha1"] for it in ("write", "read"))
    for url, flags, reason in [
        (own.url, ["--forge-token", "wrong"], "refuses the token"),
        (own.url, ["--forge-token", reading], "cannot take statuses"),
        (own.url, [], "cannot be cloned"),
        (own.url, ["--forge-token", good, "--public"], "private on its Git host"),
        (own.url.replace("app", "other"), ["--forge-token", good], "no such repository"),
        (own.remote, [], "a user or a password"),
        ("http://127.0.0.1:1/a/b", ["--forge-token", good], "does not answer"),
    ]:
        assert reason in fleet.refused("repo", "add", url, *flags)
    assert "lacks the scope `admin`" in fleet.refused("repo", "add", own.url, token=fleet.token("user"))
    assert own.name not in fleet.ok("repo", "list")
    for _ in range(2):
        fleet.add(own.url, good, "--tenant", "red")
    assert len(own.api("GET", "/hooks")) == 1
    assert own.name not in fleet.ok("repo", "list", token=fleet.token("other"))
    fleet.ok("repo", "remove", own.name)
    assert own.api("GET", "/hooks") == []
    stored = b"".join(it.read_bytes() for it in fleet.home.glob("state/coordinator/*.db*"))
    assert stored and good.encode() not in stored


@pytest.mark.short
def test_wrong_replayed_and_huge_deliveries_start_nothing(fleet, app):
    with Relay(lambda: [fleet.url]) as relay:
        relay.intercept(app, "push")
        first = app.push({CI: pipeline("push", "true")})
        app.status(first)
        app.status(app.push({"a": ""}))
        headers, body = next(it for it in relay.seen if first.encode() in it[1])

    url = app.view["webhook"]
    assert requests.post(url, headers=headers, data=body, timeout=60).status_code == 200
    fleet.noted(app.view, "replay", "came again")
    assert requests.post(url, headers=headers, data=body + b" ", timeout=60).status_code == 401
    fleet.noted(app.view, "signature", "wrong signature")
    assert requests.post(url, headers=headers, data=b" " * 6_000_000, timeout=60).status_code == 413
    fleet.noted(app.view, "delivery", "more than 5 MiB")
    assert len(fleet.runs(app.view)) == 2


def test_a_forced_push_a_commit_that_is_gone_and_a_deleted_branch(fleet, app):
    # By default, a new webhook is backed by polls, and one of them could find the commit before it is gone.
    fleet.connect(app, "--poll", "1h")
    base = app.push({CI: pipeline("push", "cat n"), "n": "base"}, to="work")
    app.status(base)
    with Relay(lambda: [fleet.url]) as relay:
        relay.intercept(app, "push", "delete")
        relay.open.clear()
        gone = app.push({"n": "gone"}, to="work")
        app.git("reset", "--quiet", "--hard", "HEAD~2")
        forced = app.push({CI: pipeline("push", "cat n"), "n": "forced"}, to="work")
        relay.open.set()
        assert fleet.log(app.status(forced)) == ["forced"]
        fleet.noted(app.view, "gone", f"{gone[:10]} was pushed to the branch work, and is no longer on it")
        fleet.noted(app.view, "force_push", f"force-pushed from {base[:10]} to {forced[:10]}")
        app.git("push", "--quiet", app.remote, ":work")
        fleet.noted(app.view, "deleted", "the branch work was deleted")
    assert [it["labels"]["commit"] for it in fleet.runs(app.view)] == [forced, base]


def test_a_huge_repository_and_a_revoked_token_stop_only_their_own(gitea, fleet, app, tmp_path):
    huge, revoked = (Repository(gitea, tmp_path, gitea.user("owner"), private=True) for _ in range(2))
    for repository in (huge, revoked):
        repository.push({CI: pipeline("push", "true")})
        fleet.connect(repository)
    huge.push({"noise": os.urandom(9 << 20)})
    fleet.noted(huge.view, "fetch", "the repository has more than 8 MiB")
    gitea.api(revoked.owner, "DELETE", f"/users/{revoked.owner}/tokens/{revoked.token['id']}")
    waiting = revoked.push({"a": ""})
    fleet.noted(revoked.view, "fetch", "revoked")
    assert fleet.call("doctor")[0] != 0

    assert app.status(app.push({CI: pipeline("push", "true")}))["status"] == "success"
    zeros = app.status(app.push({"zeros": bytes(9 << 20)}))
    assert (zeros["status"], "the files of the commit have more than" in zeros["description"]) == ("failure", True)

    fleet.connect(revoked)
    assert revoked.status(waiting)["status"] == "success"
    until("the note is gone", lambda: fleet.notes(revoked.view) == {})
    for repository in (huge, revoked):
        fleet.ok("repo", "remove", repository.name)


def test_a_restore_repeats_no_push_and_lifts_no_limit(tmp_path):
    fleet, clone = Fleet(tmp_path), Clone(tmp_path / "clone", str(tmp_path / "remote.git"))
    clone.git("init", "--quiet", "--bare", "--initial-branch", "main", clone.remote)
    try:
        view = fleet.serve().add(clone.remote, None, "--poll", "1s")
        fleet.ok("backup", "copy")
        fleet.ok("secret", "set", "KEY", "--branch", "main", stdin="value")
        fleet.event(view, clone.push({CI: pipeline("push", "true")}))
        fleet.stop()
        assert "repositories are as they were" in fleet.ok("restore", "copy", "--replace")
        later = clone.push({"a": ""}, to="next")
        fleet.serve().event(view, later)
        assert [it["labels"]["commit"] for it in fleet.runs(view)] == [later]
        assert "branch main" in fleet.ok("secret", "list")
    finally:
        fleet.stop()


def test_a_download_of_sources_that_breaks_off_is_repeated_at_once(tmp_path):
    fleet = Fleet(tmp_path)

    def has_failed():
        return 'is retried operation="inject"' in (tmp_path / "1.log").read_text()

    class Line(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(("127.0.0.1", fleet.url.split(":")[-1])) as far, contextlib.suppress(OSError):
                while data := (side := select.select([self.request, far], [], [])[0][0]).recv(65536):
                    if data.startswith(b"GET /v1/blobs/") and not has_failed():
                        return
                    (self.request if side is far else far).sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Line) as line:
        threading.Thread(target=line.serve_forever, daemon=True).start()
        try:
            fleet.coordinator().worker(ADMIN, "--coordinator", f"http://127.0.0.1:{line.server_address[1]}")
            (tmp_path / "src").mkdir()
            (tmp_path / "src/file").write_text("whole")
            ended = fleet.run({"sources": [{"path": "src", "target": "/src"}], "run": "cat /src/file"}, token=ADMIN)
            assert (ended.outcome(), len(ended.steps["s"]["attempts"]), has_failed()) == ("passed", 1, True)
        finally:
            try:
                fleet.stop()
            finally:
                line.shutdown()
