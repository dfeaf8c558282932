"""Tests what a pull request from an untrusted author may do, and which runs get secrets."""

import json

import pytest

from tests.harness import BUSYBOX, until

from .fleet import pipeline
from .gitea import PASSWORD, Clone, Repository

CI = ".longshore/ci.yaml"
CONTEXT = "ci (pull_request)"


@pytest.fixture(autouse=True)
def policy(fleet):
    pools = {"default": {"forks": True}, "big": {"services": True, "privileged": True}}
    fleet.ok("policy", "set", "-", stdin=json.dumps({"pools": pools}))
    yield
    fleet.ok("policy", "set", "-", stdin="pools: {}")


def test_a_first_time_author_waits_for_an_approval_of_one_commit(fleet, app, fork):
    first = fork.push({CI: pipeline("pull_request", "cat n"), "n": "first"}, to="fix")
    number = fork.open_pull(app, "fix")
    assert "approval" in app.status(first, CONTEXT, pending=True)["description"]
    assert f"repo approve {app.view['name']} {first}" in fleet.ok("repo", "show", app.name)
    second = fork.push({"n": "second"}, to="fix")
    fleet.event(app.view, second, "waiting")
    assert app.status(first, CONTEXT)["description"] == "Not run: nobody has approved it"
    assert "newer one" in fleet.refused("repo", "approve", app.name, first)
    assert "all 40 digits" in fleet.refused("repo", "approve", app.name, second[:12])
    reader = fleet.token("reader", "--scopes", "read")
    assert "lacks the scope" in fleet.refused("repo", "approve", app.name, second, token=reader)
    assert fleet.runs(app.view) == []

    fleet.ok("repo", "approve", app.name, second)
    assert fleet.log(app.status(second, CONTEXT)) == ["second"]
    [run] = fleet.runs(app.view)
    assert (run["tenant"].split("/")[0], run["labels"]["branch"]) == ("forks", f"{fork.owner}:fix")
    assert run["run"] in fleet.ok("show", run["run"][-8:], token=reader)
    third = fork.push({"n": "third"}, to="fix")
    fleet.event(app.view, third, "waiting")

    # Once one of the author's changes has been merged, the author counts as a known contributor.
    until("it can be merged", lambda: app.api("GET", f"/pulls/{number}")["mergeable"])
    app.api("POST", f"/pulls/{number}/merge", {"Do": "merge"})
    later = fork.push({"n": "later"}, to="more")
    fork.open_pull(app, "more")
    assert fleet.log(app.status(later, CONTEXT)) == ["later"]


@pytest.mark.short
def test_a_fork_gets_no_secret_no_cache_no_other_pool_and_no_private_submodule(gitea, fleet, app, fork, tmp_path):
    fleet.ok("secret", "set", "KEY", stdin="the-repository's-own")
    cached = {"name": "cached", "cache": {"key": "k"}, "run": "echo made by $(cat who)"}
    directory = {"name": "directory", "caches": [{"path": "/cache"}], "run": "cat /cache/* || true; cp who /cache"}
    secret = {"name": "secret", "secrets": ["KEY"], "run": "echo ${#KEY}"}
    file = pipeline(["push", "pull_request"], cached, directory, secret)
    assert {"made by owner", "20"} <= set(fleet.log(app.status(app.push({CI: file, "who": "owner"}))))
    assert {"made by owner", "owner"} <= set(fleet.log(app.status(app.push({"who": "owner again"}))))

    hidden = Repository(gitea, tmp_path, app.owner, "hidden", private=True).push({"private": "private"})
    (fork.folder / "loot").mkdir()
    fork.git("update-index", "--add", "--cacheinfo", f"160000,{hidden},loot")
    service = {"name": "root", "image": BUSYBOX, "privileged": True}
    alone = {"checkout": {"submodules": False}}
    files = {
        CI: file | alone,
        ".longshore/big.yaml": pipeline("pull_request", {"run": "true", "pool": "big", "services": [service]}, **alone),
        ".longshore/free.yaml": pipeline("pull_request", {"run": "true", "pool": "without-rules"}, **alone),
        ".longshore/bridge.yaml": pipeline("pull_request", {"run": "true", "network": "bridge"}, **alone),
        ".longshore/loot.yaml": pipeline("pull_request", "cat loot/private"),
        ".gitmodules": '[submodule "loot"]\npath = loot\nurl = ../hidden.git\n',
    }
    for branch in ("main", "second"):
        commit = fork.push(files | {"who": f"stranger on {branch}"}, to=branch)
        fork.open_pull(app, branch)
        fleet.event(app.view, commit, "waiting")
        fleet.ok("repo", "approve", app.name, commit)
        status = app.status(commit, CONTEXT)
        lines = [line for line in fleet.log(status) if not line.startswith(("cat: ", "longshore: "))]
        assert lines == [f"made by stranger on {branch}"], "also nothing of the other pull request"
    steps = {it["step"]: it["outcome"] for it in fleet.settled(status["target_url"].split("/")[-1])["steps"]}
    assert "pull requests from forks get none" in steps["secret"]["reason"]
    messages = {it["file"]: it["messages"] for it in fleet.event(app.view, commit)["started"] if not it["run"]}
    assert "pool `big` does not allow pull requests from forks" in messages["big.yaml"]
    assert "pool `without-rules` does not allow pull requests from forks" in messages["free.yaml"]
    assert "does not allow the network `bridge`" in messages["bridge.yaml"]
    assert "`loot` cannot be read without a token" in messages["loot.yaml"]
    assert app.status(commit, "big (pull_request)")["status"] == "failure"


def test_a_pull_request_that_a_reader_pushes_into_the_repository_is_a_strangers(gitea, fleet, app, tmp_path):
    reader = gitea.user("reader")
    clone = Clone(tmp_path / "reader", app.url.replace("://", f"://{reader}:{PASSWORD}@"))
    clone.git("pull", "--quiet", clone.remote, "main")
    commit = clone.commit({CI: pipeline("pull_request", "true")})
    until("Gitea knows of the first push", lambda: not app.api("GET", "")["empty"])
    clone.git("push", "--quiet", clone.remote, "HEAD:refs/for/main", "-o", "topic=main")
    assert fleet.event(app.view, commit, "waiting")["pull"]["fork"]


def test_a_secret_is_limited_to_branches_and_tags(fleet, app):
    fleet.ok("secret", "set", "DEPLOY", "--branch", "main", "--tag", "v*", "--repo", app.name, stdin="first")
    fleet.ok("secret", "set", "DEPLOY", stdin="rotated")
    assert f"branch main, tag v* of {app.view['name']}" in fleet.ok("secret", "list")
    step = {"secrets": ["DEPLOY"], "run": "echo ${#DEPLOY}", "cache": {"key": "for all"}}
    main = app.push({CI: pipeline("push", step)})
    app.status(main)
    other = app.push({"a": ""}, to="v1")
    app.git("push", "--quiet", app.remote, f"{other}:refs/tags/v2", f"{main}:refs/tags/main")
    assert fleet.log(app.status(main)) == fleet.log(app.status(other, "ci (tag)")) == ["7"]
    assert app.status(other)["status"] == app.status(main, "ci (tag)")["status"] == "failure"
    assert "only for runs on branch main" in fleet.run(step, flags=["--label", "branch=main"]).text
    assert "only the coordinator sets" in fleet.refused("submit", fleet.file(step | {"env": {"LONGSHORE_SCOPE": "x"}}))
    forged = ["--label", f"longshore.repository={app.view['name']}"]
    assert "marks the runs of repositories" in fleet.refused("submit", fleet.file(step), *forged)
    file = (fleet.home / "p.json").read_bytes()
    answer = fleet.api("POST", "/v1/pipelines", fleet.env["LONGSHORE_TOKEN"], params={"label": forged[1]}, data=file)
    assert "marks the runs of repositories" in answer.text
