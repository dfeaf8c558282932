"""The web UI shows, beside each pass rate, the rates that the rows without a score allow."""

from playwright.sync_api import expect

from .test_rows import submit

PROGRAMS = {"passed": "true", "failed": "false", "infra": "missing"}


def evaluate(up, verdicts):
    rows = [{"task": n, "level": ["easy", "hard"][n // 2], "program": PROGRAMS[it]} for n, it in enumerate(verdicts)]
    for_each = {"file": "gaps.jsonl", "key": "task", "repeat": 2}
    run = submit(up, "gaps", rows, [{"name": "test", "for_each": for_each, "command": ["${{ row.program }}"]}])
    up.settled(run)
    return run


def test_each_rate_comes_with_its_range(page, up):
    before = evaluate(up, ["passed", "failed", "failed", "infra"])
    run = evaluate(up, ["passed", "passed", "infra", "infra"])
    page.goto(f"/runs/{run}")
    expect(page.locator(".members")).to_contain_text("50.0% to 100.0% with the 4 without a score")
    page.goto(f"/runs/{run}/steps/test?by=level&against={before}")
    expect(page.locator("#head .possible")).to_have_text("50.0% to 100.0% with the 4 without a score")
    expect(page.locator(".scores")).to_contain_text("100.0% possibly 50.0% to 100.0%")
    expect(page.locator("#grouped tbody tr").last).to_contain_text("0.0% to 100.0%")
    expect(page.locator("#changes .possible")).to_contain_text("25.0% to 50.0%")
    expect(page.locator(".possible-change")).to_contain_text("+0.0 to +75.0 points")
