"""A pipeline over time, and where the time of one run went."""

import pytest
from playwright.sync_api import expect

from tests.harness.browser import picture

from .user import tab


@pytest.mark.short
def test_the_history_of_a_branch_says_at_which_commit_a_step_went_red(up, page):
    def push(branch, commit, code):
        steps = [{"name": "lint", "run": "true"}, {"name": "test", "needs": ["lint"], "run": f"exit {code}"}]
        labels = ["--label", f"branch={branch}", "--label", f"commit={commit}"]
        return up.settled(up.submit("trend", steps, *labels))["run"]

    runs = [push("main", "86f7e437fa", 0), push("main", "e9d71f5ee7", 0), push("main", "84a516841b", 1)]
    runs += [push("fix", "3c363836cf", 0), push("main", "58e6b3a414", 1)]
    page.goto(f"/runs/{runs[2]}")
    expect(page.locator(".red")).to_have_text("Went red at 84a516841b. It last passed at e9d71f5ee7.")
    page.goto(f"/runs/{runs[4]}")
    since = "Fails since 84a516841b: 2 runs. It last passed at e9d71f5ee7."
    expect(page.locator(".red")).to_have_text(since)

    tab(page, "History")
    expect(page.locator(".failure p")).to_have_text(since)
    expect(page.locator("#durations rect")).to_have_class(["is-passed", "is-passed", "is-failed", "is-failed"])
    expect(page.locator("#rates dd")).to_have_text(["0%", "100%"])
    picture(page, "history")
    page.get_by_label("Branches").get_by_role("link", name="fix").click()
    expect(page.locator("#rates dd")).to_have_text(["100%"])
    expect(page.locator(".failure")).to_have_count(0)
    page.get_by_role("link", name="All branches").click()
    expect(page.locator("tbody tr")).to_have_count(5)


def test_the_timeline_marks_the_critical_path_through_a_large_matrix(up, page):
    # The first two steps may end in either order. The other steps run one after another.
    steps = [
        {"name": "fetch", "run": "true"},
        {"name": "lint", "run": "true"},
        {"name": "build", "needs": ["fetch", "lint"], "run": "true"},
        {"name": "test", "from": "build", "matrix": {"n": list(range(15))}, "run": "true"},
        {"name": "release", "needs": ["test", "lint"], "run": "true"},
    ]
    view = up.settled(up.submit("critical", steps))
    _, later = max((step["attempts"][0]["ended_at_ms"], step["step"]) for step in view["steps"][:2])
    page.goto(f"/runs/{view['run']}/timeline")
    rows = page.locator(".timeline tbody tr")
    expect(rows).to_have_count(5)
    critical = rows.filter(has=page.get_by_label("on the critical path"))
    expect(critical.locator(".name > a")).to_have_text([later, "build", "test", "release"])
    expect(rows.nth(3)).to_contain_text("15 instances")
    picture(page, "critical-path")
