"""Tests how a run's test report uses the results of the repository's other runs."""

import pytest
from playwright.sync_api import expect

from tests.harness import until
from tests.harness.browser import picture

from .fleet import pipeline

# A line of `cases` has a test's name, its seconds, and the attempts in which it fails.
RUNNER = """
echo '<testsuite name="app">' >junit.xml
while read -r name time fails; do
    case $fails in
        *$LONGSHORE_ATTEMPT*) end="<failure message='expected 200, got 500'/>"; echo "FAILED $name" >&2 ;;
        *) end= ;;
    esac
    echo "<testcase name='$name' time='$time'>$end</testcase>"
done <cases >>junit.xml
echo '</testsuite>' >>junit.xml
! grep -q failure junit.xml
"""


def run_of(status):
    return status["target_url"].split("/")[-1]


@pytest.mark.short
def test_a_run_knows_what_fails_on_the_default_branch_and_a_repository_what_is_flaky_or_slow(fleet, app, new_page):
    fleet.connect(app, "--public")
    files = {".longshore/ci.yaml": pipeline("push", {"name": "test", "run": RUNNER, "reports": {"junit": "junit.xml"}})}
    green = app.push(files | {"cases": "logs_in 1 -\nuploads 2 -\n"})
    app.status(green)
    red = app.push({"cases": "logs_in 1 12\nuploads 2 -\nreconnects 30 1\n"}, message="Shorten sessions")
    on_main = run_of(app.status(red))
    fleet.ok("retry", on_main)
    fleet.settled(on_main)
    # That commit is older, and says nothing about the branch as it is.
    fleet.ok("repeat", run_of(app.status(green)), "--watch")
    run = run_of(
        app.status(app.push({"cases": "logs_in 1 12\nuploads 99 12\n"}, to="topic", message="Upload in parts"))
    )

    cases = fleet.get(f"/v1/runs/{run}/tests").json()["cases"]
    assert [(it["name"], it["already_fails"], it["compared_with"]) for it in cases] == [
        ("uploads", False, on_main),
        ("logs_in", True, on_main),
    ]
    assert "app logs_in  in test, already fails on the default branch" in fleet.ok("show", run)
    page = new_page()
    page.goto(f"/runs/{run}/tests")
    expect(page.locator(".cases li")).to_contain_text(["uploads new", "logs_in already fails on the default branch"])
    picture(page, "tests")
    page.goto(f"/runs/{on_main}")
    expect(page.locator(".red")).to_have_text(f"Went red at {red[:10]}. It last passed at {green[:10]}.")

    page.get_by_role("link", name=app.name).click()
    page.get_by_role("link", name="Flaky and slowest tests").click()
    expect(page.locator("#flaky li b")).to_have_text(["reconnects"])
    expect(page.locator("#slowest tbody b")).to_have_text(["reconnects", "uploads", "logs_in"])
    picture(page, "repository-tests")
    page.go_back()
    page.get_by_role("link", name="History").click()
    expect(page.locator(".failure")).to_contain_text(f"Went red at {red[:10]}")


def run_that_waits(app, commit, step):
    """Waits until a commit status says that the run is waiting at this step, and returns the run."""

    def status():
        return next((it for it in app.history(commit, "ci (push)") if f"approval: {step}" in it["description"]), None)

    return run_of(until(f"it waits for {step}", status))


def test_a_commit_says_that_its_run_waits_for_an_approval_and_passes_with_an_allowed_failure(fleet, app):
    steps = [{"run": "false", "allow_failure": True}, {"name": "ship", "needs": ["s"], "approval": True, "run": "true"}]
    commit = app.push({".longshore/ci.yaml": pipeline("push", *steps, statuses="steps")})
    fleet.ok("approve", run_that_waits(app, commit, "ship"), "ship")
    assert app.status(commit)["status"] == "success"
    until("all pass", lambda: {app.status(commit, it)["status"] for it in app.contexts(commit)} == {"success"})


def test_after_a_refusal_a_commit_names_the_next_approval(fleet, app):
    steps = [{"name": name, "approval": True, "run": "true"} for name in ("ship", "tell")]
    commit = app.push({".longshore/ci.yaml": pipeline("push", *steps)})
    fleet.ok("cancel", run_that_waits(app, commit, "ship"), "ship")
    run_that_waits(app, commit, "tell")
