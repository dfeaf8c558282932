"""Today's program continues to serve a repository that a release has served."""

import pytest

from tests.forge.fleet import Fleet, pipeline
from tests.forge.gitea import Gitea, Repository
from tests.harness import BINARY, until


@pytest.mark.releases(first="0.3.0")
def test_a_repository_keeps_its_runs_secrets_and_red_commits(old, tmp_path, request):
    gitea = Gitea()
    request.addfinalizer(gitea.remove)
    fleet = Fleet(tmp_path)
    request.addfinalizer(fleet.stop)
    fleet.binary = old
    fleet.serve()
    app = Repository(gitea, tmp_path, gitea.user("owner"), private=True)
    app.push({"README": ""})
    fleet.connect(app, "--no-webhook", "--poll", "1s")
    fleet.ok("secret", "set", "DEPLOY", "--branch", "main", "--repo", app.name, stdin="seven-7")
    install = {"name": "install", "cache": {"key": "install"}, "run": "true"}
    test = {"from": "install", "when": 'git.branch == "main"', "secrets": ["DEPLOY"], "run": "sh code"}
    red = app.push({".longshore/ci.yaml": pipeline("push", install, test), "code": "echo old; false"})
    old = app.status(red)
    assert old["status"] == "failure"
    fleet.stop()

    fleet.binary = BINARY
    fleet.serve()
    assert fleet.log(old) == ["old"]
    app.push(to="copy")
    passed = until("the copy has passed", lambda: [it for it in fleet.runs(app.view) if it["outcome"] == "passed"])
    assert passed[0]["labels"]["commit"] == red
    assert fleet.log(app.status(app.push({"code": "echo ${#DEPLOY}"}))) == ["7"]
    assert app.status(red)["status"] == "failure"
    assert len(fleet.runs(app.view)) == 3
