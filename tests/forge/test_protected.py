"""Tests which pull requests Gitea merges into a protected branch, given the commit statuses that Longshore sends."""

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


@pytest.mark.parametrize("script", [pytest.param("false", marks=pytest.mark.short), "sleep 5; false"])
def test_a_change_of_the_readme_does_not_hide_a_failed_or_cancelled_step(fleet, app, script):
    build = {"name": "build", "paths": ["src"], "run": "true"}
    app.status(app.push({CI: pipeline("push", build, CHECK | {"from": "build"})} | GOOD))
    protect(app, "ci (push)")
    broken = app.push({"src/check": script}, to="change")
    if "sleep" in script:
        fleet.ok("cancel", run_of(app.status(broken, pending=True)))
    app.status(broken)
    assert app.status(app.push({"README": "words"}, to="change"))["status"] == "failure"
    number = app.open_pull(app, "change")
    assert not merges(app, number)
    assert fleet.log(app.status(app.push({"src/check": "echo fixed"}, to="change"))) == ["fixed"]
    for words in ("more", "and more", "and yet more"):
        assert fleet.log(app.status(app.push({"README": words}, to="change"))) == []
    assert merges(app, number)


def test_a_file_that_fails_runs_again_although_its_paths_are_unchanged(fleet, app):
    app.status(app.push({CI: pipeline({"push": {"paths": ["src"]}}, CHECK), "src/check": "false"}))
    assert app.status(app.push({"README": "words"}))["status"] == "failure"
    assert app.status(app.push({"README": "more"}, to="docs"))["status"] == "failure"
    assert app.status(app.push(GOOD))["status"] == "success"
    fleet.event(app.view, app.push({"src/check": "false"}, message="Break it [skip ci]"))
    assert app.status(app.push({"README": "yet more"}))["status"] == "failure"


def test_a_new_branch_leaves_a_red_commit_red(app):
    app.push(to="stable")
    red = app.push({CI: pipeline("push", "true", {"name": "main", "when": "git.branch == 'main'", "run": "false"})})
    failed = app.status(red)
    protect(app, "ci (push)", "stable")
    app.push(to="new")
    shown = nth_status(app, red, 4, "ci (push)")
    assert (shown["status"], shown["target_url"]) == ("failure", failed["target_url"])
    assert shown["description"].endswith("(branch main)")
    assert not merges(app, app.open_pull(app, "new", into="stable"))


@pytest.mark.usefixtures("forks_allowed")
@pytest.mark.parametrize(("fails_if", "is_merged"), [("not event.fork", False), ("event.fork", True)])
def test_a_fork_with_the_same_commit_changes_no_verdict(fleet, app, fork, fails_if, is_merged):
    protect(app)
    commit = app.push({CI: pipeline("pull_request", "true", {"name": "x", "when": fails_if, "run": "false"})}, to="own")
    number = app.open_pull(app, "own")
    app.status(commit, PULL)
    fork.git("pull", "--quiet", app.url, "own")
    fork.push(to="copy")
    fork.open_pull(app, "copy")
    fleet.event(app.view, commit, "waiting")
    fleet.ok("repo", "approve", app.name, commit)
    nth_status(app, commit, 5)
    assert {run["outcome"] for run in fleet.runs(app.view, commit)} == {"passed", "failed"}
    assert merges(app, number) == is_merged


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


@pytest.mark.parametrize("script", ["true", "false"])
def test_a_pull_request_outside_the_paths_is_as_good_as_its_base(fleet, app, script):
    on = {"push": {"branches": ["main"]}, "pull_request": {"paths": ["src"]}}
    app.status(app.push({CI: pipeline(on, CHECK, statuses="steps"), "src/check": script}))
    protect(app)
    commit = app.push({"README": "words"}, to="docs")
    number = app.open_pull(app, "docs")
    assert app.status(commit, PULL)["status"] == app.status(commit, f"{PULL} / check")["status"]
    assert (len(fleet.runs(app.view, commit)), merges(app, number)) == ((0, True) if script == "true" else (1, False))


def test_a_fork_that_the_policy_has_refused_runs_once_it_is_allowed(fleet, app, fork, request):
    protect(app)
    commit = fork.push({CI: pipeline("pull_request", "true")}, to="fix")
    number = fork.open_pull(app, "fix")
    fleet.event(app.view, commit, "waiting")
    assert "forks: true" in fleet.refused("repo", "approve", app.name, commit)
    fleet.ok("policy", "set", "-", stdin="pools: {other: {forks: true}}")
    fleet.ok("repo", "approve", app.name, commit)
    refused = app.status(commit, PULL)
    assert f"Approve {commit[:10]}" in fleet.get(refused["target_url"].removeprefix(fleet.url)).text
    assert not merges(app, number)
    request.getfixturevalue("forks_allowed")
    fleet.ok("repo", "approve", app.name, commit)
    nth_status(app, commit, 4)
    assert merges(app, number)


@pytest.mark.usefixtures("forks_allowed")
def test_a_required_step_waits_with_its_file_after_a_change_of_the_base(fleet, app, fork):
    app.push(to="lenient")
    protect(app, f"{PULL} / s")
    file = pipeline("pull_request", {"when": "event.base == 'main'", "run": "false"}, statuses="steps")
    commit = fork.push({CI: file}, to="fix")
    number = fork.open_pull(app, "fix", into="lenient")
    fleet.event(app.view, commit, "waiting")
    fleet.ok("repo", "approve", app.name, commit)
    assert app.status(commit, PULL)["status"] == "success"
    app.api("PATCH", f"/pulls/{number}", {"base": "main"})
    nth_status(app, commit, 4)
    assert not merges(app, number)


@pytest.mark.parametrize(("first", "second"), [("false", "true"), ("true", "false")])
def test_a_step_that_the_next_run_lacks_follows_its_file(app, first, second):
    app.push(to="other")
    protect(app, f"{PULL} / s?program={first}?")
    choose = f"""[ $BASE = main ] && p={second} || p={first}; echo 'all=["'$p'"]' >>$LONGSHORE_OUTPUT"""
    steps = [
        {"name": "choose", "env": {"BASE": "${{ event.base }}"}, "run": choose},
        {"matrix": {"program": "${{ steps.choose.all }}"}, "run": "${{ matrix.program }}"},
    ]
    commit = app.push({CI: pipeline("pull_request", *steps, statuses="steps")}, to="change")
    number = app.open_pull(app, "change", into="other")
    verdicts = {"true": "success", "false": "failure"}
    assert app.status(commit, PULL)["status"] == verdicts[first]
    app.api("PATCH", f"/pulls/{number}", {"base": "main"})
    nth_status(app, commit, 4)
    shown = [status["status"] for status in app.history(commit, f"{PULL} / s[program={first}]")]
    assert shown == [verdicts[first], "pending", verdicts[second]]
    assert merges(app, number) == (second == "true")
