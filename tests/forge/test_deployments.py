"""A deployment runs once, in order, and only for those who may start it."""

import pytest

from tests.harness import until

from .fleet import pipeline
from .gitea import Clone

CI = ".longshore/ci.yaml"
GROUP = {"group": "ci-${{ git.branch }}", "cancel": True}


def asking(fleet, app, commit):
    """Waits until the run for a pushed commit is waiting for approval, and returns the run."""
    run = fleet.event(app.view, commit, kind="push")["started"][0]["run"]
    until("it asks", lambda: "awaits_approval" in fleet.get(f"/v1/runs/{run}").text)
    return run


@pytest.mark.usefixtures("forks_allowed")
def test_a_readers_pull_request_from_main_neither_deploys_nor_cancels(gitea, fleet, app):
    reader = gitea.user("reader")
    app.api("PUT", f"/collaborators/{reader}", {"permission": "read"})
    fleet.event(app.view, app.push(to="old"))
    deploy = {"name": "deploy", "when": "git.branch == 'main'", "approval": True, "run": "echo deployed"}
    commit = app.push({CI: pipeline(["push", "pull_request"], "echo tested", deploy, concurrency=GROUP)})
    pushed = asking(fleet, app, commit)
    gitea.api(reader, "POST", f"/repos/{app.name}/pulls", {"title": "Back", "head": "main", "base": "old"})
    assert fleet.event(app.view, commit, "waiting")["pull"]["fork"]
    fleet.ok("repo", "approve", app.name, commit)
    assert fleet.log(app.status(commit, "ci (pull_request)")) == ["tested"]
    fleet.ok("approve", pushed, "deploy")
    assert app.status(commit)["status"] == "success"


def test_a_remote_that_was_empty_releases_no_tag_again(fleet, tmp_path):
    remote = tmp_path / "restored.git"
    clone = Clone(tmp_path / "clone", str(remote))
    clone.git("init", "--quiet", "--bare", "--initial-branch", "main", clone.remote)
    released = clone.push({CI: pipeline({"push": {"tags": ["v*"]}}, "true")})
    tags = [f"{released}:refs/tags/v{n}" for n in (1, 2)]
    clone.git("push", "--quiet", clone.remote, *tags)
    view = fleet.add(clone.remote, None, "--poll", "1s")
    remote.rename(tmp_path / "lost.git")
    clone.git("init", "--quiet", "--bare", "--initial-branch", "main", clone.remote)
    fleet.noted(view, "deleted", "with 2 more")
    fleet.event(view, clone.push({"n": "1"}))
    clone.git("push", "--quiet", clone.remote, *tags)
    for n in "23":
        fleet.event(view, clone.push({"n": n}))
    assert fleet.runs(view) == []

    # Deleting one tag and pushing it again is how people release it again.
    clone.git("push", "--quiet", clone.remote, ":refs/tags/v2")
    fleet.noted(view, "deleted", "the tag v2 was deleted;")
    clone.git("push", "--quiet", clone.remote, *tags)
    assert fleet.event(view, released)["ref"] == "refs/tags/v2"
    fleet.ok("repo", "remove", "restored")
