"""Tests which pull requests Gitea merges into a protected branch, given the commit statuses that Longshore sends.
The rules for those statuses are tested in coordinator/ci."""

import pytest
import requests

from tests.harness import until

from .fleet import pipeline
from .gitea import PASSWORD

CI = ".longshore/ci.yaml"
BOTH = ["push", "pull_request"]
PULL = "ci (pull_request)"
CHECK = {"name": "check", "run": "sh src/check"}
GOOD = {"src/check": "echo checked"}


def protect(app, context=PULL, branch="main"):
    rule = {"rule_name": branch, "enable_status_check": True, "status_check_contexts": [f"longshore/{context}"]}
    app.api("POST", "/branch_protections", rule | {"enable_push": True, "block_admin_merge_override": True})


def merges(app, number):
    """Whether Gitea merges the pull request. A refusal must be because of its statuses."""

    def decided():
        url = f"{app.gitea.url}/api/v1/repos/{app.name}/pulls/{number}/merge"
        answer = requests.post(url, json={"Do": "merge"}, auth=(app.owner, PASSWORD), timeout=60)
        return None if "try again later" in answer.text else [answer]

    [answer] = until("Gitea has checked for conflicts", decided)
    assert answer.ok or "status checks" in answer.text, answer.text
    return answer.ok


def nth_status(app, commit, count, context=PULL):
    """Each run sends two statuses, plus one if it waits for an approval."""
    return until(f"{count} statuses have come", lambda: app.history(commit, context)[count - 1 :])[0]


def run_of(status):
    return status["target_url"].split("/")[-1]


def test_a_cached_install_does_not_hide_broken_code(app):
    install = {"name": "install", "cache": {"files": ["lock"]}, "run": "touch installed"}
    app.status(app.push({CI: pipeline(BOTH, install, CHECK | {"from": "install"}), "lock": ""} | GOOD))
    protect(app)
    broken = app.push({"src/check": "false"}, to="change")
    number = app.open_pull(app, "change")
    assert app.status(broken, PULL)["status"] == "failure"
    assert not merges(app, number)
    app.status(app.push({"src/check": "test -e installed"}, to="change"), PULL)
    assert merges(app, number)


@pytest.mark.short
def test_a_change_of_the_readme_does_not_hide_a_failed_step(fleet, app):
    build = {"name": "build", "paths": ["src"], "run": "true"}
    app.status(app.push({CI: pipeline("push", build, CHECK | {"from": "build"})} | GOOD))
    protect(app, "ci (push)")
    app.status(app.push({"src/check": "false"}, to="change"))
    assert app.status(app.push({"README": "words"}, to="change"))["status"] == "failure"
    number = app.open_pull(app, "change")
    assert not merges(app, number)
    assert fleet.log(app.status(app.push({"src/check": "echo fixed"}, to="change"))) == ["fixed"]
    for words in ("more", "and more", "and yet more"):
        assert fleet.log(app.status(app.push({"README": words}, to="change"))) == []
    assert merges(app, number)


def test_a_cancelled_run_is_not_merged(fleet, app):
    protect(app)
    commit = app.push({CI: pipeline("pull_request", "sleep 600")}, to="change")
    number = app.open_pull(app, "change")
    fleet.ok("cancel", run_of(app.status(commit, PULL, pending=True)))
    app.status(commit, PULL)
    assert not merges(app, number)


def test_a_commit_that_nobody_has_approved_is_not_merged(fleet, app, fork):
    protect(app)
    commit = fork.push({CI: pipeline("pull_request", "true")}, to="fix")
    number = fork.open_pull(app, "fix")
    app.status(commit, PULL, pending=True)
    assert not merges(app, number)
    app.api("PATCH", f"/pulls/{number}", {"state": "closed"})
    app.status(commit, PULL)
    # Disconnect the repository, so that the closed pull request's status is not replaced.
    fleet.ok("repo", "remove", app.name)
    app.api("PATCH", f"/pulls/{number}", {"state": "open"})
    assert not merges(app, number)


def test_a_step_that_a_failure_has_skipped_is_not_merged(app):
    protect(app, f"{PULL} / gate")
    gate = {"name": "gate", "when": "outcome('s') == 'passed'", "run": "true"}
    unrelated = {"name": "off", "when": "event.fork", "run": "true"}
    commit = app.push({CI: pipeline("pull_request", "false", gate, unrelated, statuses="steps")}, to="change")
    number = app.open_pull(app, "change")
    assert [app.status(commit, f"{PULL} / {it}")["status"] for it in ("gate", "off")] == ["error", "success"]
    assert not merges(app, number)


def test_a_pull_request_runs_again_for_another_base(app):
    app.push(to="lenient")
    protect(app)
    strict = {"name": "strict", "when": "event.base == 'main'", "run": "false"}
    commit = app.push({CI: pipeline("pull_request", "true", strict)}, to="change")
    number = app.open_pull(app, "change", into="lenient")
    assert app.status(commit, PULL)["status"] == "success"
    app.api("PATCH", f"/pulls/{number}", {"base": "main"})
    assert nth_status(app, commit, 4)["status"] == "failure"
    assert not merges(app, number)


def test_a_pull_request_outside_the_paths_is_merged_without_a_run(fleet, app):
    on = {"push": {"branches": ["main"]}, "pull_request": {"paths": ["src"]}}
    app.status(app.push({CI: pipeline(on, CHECK, statuses="steps"), "src/check": "true"}))
    protect(app)
    commit = app.push({"README": "words"}, to="docs")
    number = app.open_pull(app, "docs")
    assert app.status(commit, PULL)["status"] == app.status(commit, f"{PULL} / check")["status"]
    assert fleet.runs(app.view, commit) == []
    assert merges(app, number)
