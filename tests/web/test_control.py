"""Approvals, allowed failures, the retry of one step, and repeats: in the web UI and on the command line."""

import json
import os

import pytest
from playwright.sync_api import expect

from tests.harness.browser import picture

from .user import User, pipeline

SECOND_TRY = "test $LONGSHORE_ATTEMPT = 2"
RELEASE = [
    {"name": "build", "run": "echo built >/app"},
    {"name": "deploy", "from": "build", "approval": "Ship <b>it</b>?", "run": "cat /app"},
]


def press(page, name):
    page.get_by_role("button", name=name).press("Enter")


def attempts(view):
    return {step["step"]: len(step["attempts"]) for step in view["steps"]}


@pytest.mark.short
def test_a_step_waits_until_somebody_approves_or_refuses_it(up, page):
    run = up.submit("release", RELEASE)
    page.goto(f"/runs/{run}")
    expect(page.get_by_label("Needs approval")).to_contain_text("Ship <b>it</b>?")
    picture(page, "approval")
    assert "needs approval" in up.cli("show", run)
    assert "it waits for a person's approval" in up.cli("why", run, "deploy")
    assert "does not wait for an approval" in up.cli("approve", run, "build", code=2)
    assert up.api("POST", f"/runs/{run}/steps/deploy/approve", up.new_token("read,cancel")).status_code == 403
    press(page, "Refuse")
    assert up.settled(run)["outcome"] == "cancelled"

    up.cli("retry", run)
    page.goto(f"/runs/{run}")
    press(page, "Approve")
    expect(page.locator("h1")).to_have_text("release passed")
    assert up.cli("logs", run, "deploy") == "built\n"
    assert "--token approved it" in up.cli("why", run, "deploy")
    assert "same" in up.cli("replay", run)


def test_a_command_approves_all_instances_of_a_matrix(up, page):
    run = up.submit("sites", [{"name": "deploy", "matrix": {"site": ["a", "b"]}, "approval": True, "run": "true"}])
    page.goto(f"/runs/{run}")
    expect(page.get_by_label("Needs approval")).to_contain_text("2 instances")
    assert up.cli("approve", run, "deploy") == "deploy[site=a] is approved\ndeploy[site=b] is approved\n"
    assert up.settled(run)["outcome"] == "passed"


def test_on_this_machine_a_flag_approves(tmp_path):
    here, text = User(tmp_path, token=""), pipeline("release", RELEASE)
    assert "no step `build` has `approval`" in here.cli("run", "-", "--approve", "build", stdin=text, code=2)
    assert "--approve 'deploy'" in here.cli("run", "-", stdin=text, code=130)
    assert "deploy | built" in here.cli("retry", "--approve", "deploy")
    assert "deploy | built" in here.cli("run", "-", "--approve", "dep*", stdin=text)


def test_an_allowed_failure_passes_its_run_and_is_retried_only_by_name(up, page):
    steps = [
        {"name": "nightly", "allow_failure": True, "run": f"echo half >/f; {SECOND_TRY}"},
        {"name": "next", "from": "nightly", "run": "cat /f"},
    ]
    run = up.submit("tolerant", steps)
    assert up.settled(run)["outcome"] == "passed"
    assert up.cli("logs", run, "next") == "half\n"
    assert "exit code 1, allowed" in up.cli("show", run)
    assert "nothing to retry" in up.cli("retry", run, code=2)
    page.goto(f"/runs/{run}")
    expect(page.get_by_label("Steps").get_by_role("link").first).to_contain_text("failed, allowed")
    picture(page, "allowed")
    up.cli("retry", run, "nightly", "--watch")
    assert "allowed" not in up.cli("show", run)


def test_one_step_is_retried_with_those_that_need_it(up, page):
    steps = [{"name": name, "run": SECOND_TRY, "keep_going": True} for name in "ab"]
    run = up.submit("two failures", [*steps, {"name": "c", "needs": ["a"], "run": "true"}])
    up.settled(run)
    assert "its steps are" in up.cli("retry", run, "d", code=2)
    page.goto(f"/runs/{run}/steps/a")
    press(page, "Retry this step")
    page.wait_for_url(f"**/runs/{run}")
    view = up.settled(run)
    assert (view["outcome"], attempts(view)) == ("failed", {"a": 2, "b": 1, "c": 1})
    assert "the step passed" in up.cli("retry", run, "a", code=2)


def test_a_passed_run_is_repeated_as_a_new_one(up, page, tmp_path):
    (tmp_path / "file").write_text("as it was")
    sources = [{"path": os.path.relpath(tmp_path), "target": "/s"}]
    step = {"name": "a", "cache": True, "sources": sources, "run": "cat /s/file"}
    run = up.submit("again", [step], "--label", "branch=next")
    up.settled(run)
    (tmp_path / "file").write_text("changed")
    page.goto(f"/runs/{run}")
    press(page, "Repeat as a new run")
    expect(page.get_by_label("Steps")).to_contain_text("cached")
    assert run not in page.url
    result = json.loads(up.cli("repeat", run, "--no-cache", "--watch", "--output", "json").splitlines()[-1])
    assert (result["labels"], result["steps"][0]["cached"]) == ({"branch": "next"}, False)
    assert up.cli("logs", result["run"], "a") == "as it was"
    answers = [up.api("POST", f"/v1/runs/{run}/repeat", None, {"Idempotency-Key": run}, json={}) for _ in range(2)]
    assert [(it.status_code, it.json()["run"]) for it in answers] == [(n, answers[0].json()["run"]) for n in (201, 200)]


def test_a_repeat_waits_for_the_newest_run_of_its_group(up):
    def push(approval):
        file = json.loads(pipeline("grouped", [{"name": "a", "approval": approval, "run": "true"}]))
        return up.cli(
            "submit", "-", stdin=json.dumps(file | {"concurrency": {"group": "main", "cancel": True}})
        ).strip()

    old = up.settled(push(False))["run"]
    newest, repeat = push(True), up.cli("repeat", old).strip()
    up.cli("approve", newest, "a")
    assert [up.settled(run)["outcome"] for run in (newest, repeat)] == ["passed", "passed"]
