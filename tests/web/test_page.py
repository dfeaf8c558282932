"""Tests the web UI in a browser."""

import re

import pytest
from playwright.sync_api import expect

from tests.harness import BUSYBOX
from tests.harness.browser import picture

from .user import pipeline, tab

MARKUP = "<img src=x onerror=alert(1)>"
REPORT = r"""
printf '| check | warnings |\n|---|--:|\n| format | 0 |\n| unused code | 12 |\n\n' >> "$LONGSHORE_SUMMARY"
echo 'Two are **new**: [details](https://example.org/lint).' >> "$LONGSHORE_SUMMARY"; sleep 0.5
"""
COMPILE = r"""
echo '::group::Configure'; seq -f 'checking feature %g ... yes' 40 2>/dev/null || seq 40; echo '::endgroup::'
printf '\033[32mCompiling\033[0m zlib\n'
[ $LONGSHORE_ATTEMPT = 1 ] || exit 0
printf 'inflate.c:88: \033[1;31merror:\033[0m unknown type name\n' >&2; sleep 0.2
seq 100 | sed 's/^/cleaning up part /'; echo '<img src=x onerror=alert(1)>'; exit 2
"""


def row(page, n):
    return page.locator(f'.row[data-line="{n}"]')


def test_a_typed_pipeline_is_checked_and_watched_until_it_passes(page):
    page.get_by_role("link", name="Submit").click()
    page.get_by_label("Pipeline").fill(f"name: typed\nsteps:\n  - {{name: a, image: {BUSYBOX}, rnu: '{MARKUP}'}}")
    page.get_by_role("button", name="Submit").click()
    expect(page.get_by_role("alert")).to_contain_text("rnu")
    page.get_by_label("Pipeline").fill(
        pipeline("typed", [{"name": "a", "run": "sleep 1"}, {"name": "b", "from": "a", "run": "true"}])
    )
    page.get_by_role("button", name="Submit").click()
    expect(page.locator("h1")).to_have_text("typed passed")
    tab(page, "Graph")
    expect(page.locator(".graph a.is-passed")).to_have_count(2)


@pytest.mark.short
def test_a_failure_comes_first_opens_at_its_error_and_is_retried(page, up):
    steps = [
        {"name": "fetch", "run": "sleep 0.4; echo x > /zlib.tar", "outputs": ["/zlib.tar"], "cache": True},
        {
            "name": "test",
            "from": "fetch",
            "run": "true",
            "matrix": {"cc": ["gcc", "clang", "tcc"], "opt": [0, 1, 2, 3, "s"]},
        },
        {"name": "lint", "needs": ["fetch"], "run": REPORT},
        {"name": "build", "from": "fetch", "needs": ["test", "lint"], "run": COMPILE},
        {"name": "release", "needs": ["build"], "run": "true"},
    ]
    run = up.submit("zlib", steps, "--label", "branch=develop")
    page.goto(f"/runs/{run}")
    expect(page.locator("h1")).to_have_text("zlib failed")
    tab(page, "Failures")
    expect(page.locator(".failure .lines")).to_contain_text(MARKUP)
    tab(page, "Graph")
    expect(page.locator(".grid .cell.is-passed")).to_have_count(15)
    picture(page, "graph")
    tab(page, "Outputs")
    expect(page.locator(".markdown").get_by_role("cell", name="12")).to_have_css("text-align", "right")
    with page.expect_download() as download:
        page.get_by_role("link", name="fetch.tar").click()
    assert b"zlib.tar" in download.value.path().read_bytes()

    tab(page, "Steps")
    error = page.locator(".row.error.stderr")
    expect(error).to_be_in_viewport()
    expect(error.locator(".bold")).to_have_text("error:")
    expect(row(page, 2)).to_have_count(0)
    page.get_by_role("button", name="Configure").click()
    expect(row(page, 2)).to_be_visible()
    page.get_by_label("Times").check()
    expect(row(page, 2).locator("time")).to_be_visible()

    page.get_by_role("button", name="Retry what did not pass").click()
    expect(page.locator("h1")).to_have_text("zlib passed")
    tab(page, "Timeline")
    expect(page.locator(".timeline tr", has_text="build")).to_contain_text("flaky")
    assert [len(step["attempts"]) for step in up.settled(run)["steps"] if step["step"] in {"fetch", "build"}] == [1, 2]

    page.goto(f"/runs/{up.submit('zlib', steps[:1])}/steps/fetch")
    expect(page.locator(".subject")).to_contain_text("cached")
    expect(page.locator("#details section", has_text="History").locator("tbody tr")).to_have_count(2)
    page.goto("/")
    expect(page.locator(".pipelines")).to_contain_text("100% of 2 passed")
    page.get_by_role("link", name="develop", exact=True).click()
    expect(page.locator("tbody tr")).to_have_count(1)


@pytest.mark.short
def test_a_summary_is_masked_made_safe_and_never_changes_an_outcome(page, up):
    up.cli("secret", "set", "KEY", stdin="hunter2-hunter2")
    hostile = f"{MARKUP} <script>alert(1)</script> ![x](http://127.0.0.1:1/x.png) [y](javascript:alert(1))"
    write = '>> "$LONGSHORE_SUMMARY"'
    steps = [
        {"name": "hostile", "user": "1000", "secrets": ["KEY"], "run": f"echo $KEY 'and {hostile}' {write}; exit 1"},
        # The command does not contain the variable's name, as when a script file writes the summary.
        {"name": "script", "env": {"V": "LONGSHORE_SUMMARY"}, "run": "eval echo from a script \\> \\$$V"},
        {"name": "child", "from": "script", "run": "true"},
        {"name": "large", "run": f"seq 100000 {write}"},
        {"name": "slow", "timeout": "10s", "run": f"echo so far {write}; sleep 60"},
    ]
    run = up.submit("summaries", [step | {"keep_going": True} for step in steps])
    ends = {step["step"]: step["outcome"]["kind"] for step in up.settled(run)["steps"]}
    assert (ends["large"], ends["child"], ends["slow"]) == ("passed", "passed", "timed_out")
    assert "the summary is left out: it has more than" in up.cli("logs", run, "large")
    up.cli("gc")
    page.goto(f"/runs/{run}/outputs")
    expect(page.locator(".markdown")).to_have_text(
        [re.compile(rf"^\*\*\* and {re.escape(MARKUP)}"), "from a script", "so far"]
    )
    expect(page.locator(".markdown :is(img, script, a[href^=javascript])")).to_have_count(0)
    page.goto(f"/runs/{run}/steps/script")
    expect(page.locator(".markdown")).to_have_text("from a script")
    assert up.api("GET", f"/v1/runs/{run}/steps/script/summary").text == "from a script\n"
    assert up.api("GET", f"/v1/runs/{run}/steps/child/summary").status_code == 404


def test_a_live_log_is_followed_and_its_run_cancelled_on_a_drained_worker(page, up):
    run = up.submit("live", [{"name": "tick", "run": "for n in $(seq 9999); do echo tick $n; sleep 0.02; done"}])
    page.goto(f"/runs/{run}/steps/tick")
    seen = int(page.locator(".row:not([data-line=''])").last.get_attribute("data-line"))
    page.wait_for_function("n => document.querySelector('.row:last-child').dataset.line > n", arg=seen + 100)
    expect(page.get_by_label("Follow")).to_be_checked()

    page.get_by_role("link", name="Workers").click()
    expect(page.get_by_role("link", name="live / tick")).to_be_visible()
    page.get_by_role("button", name="Drain").click()
    expect(page.locator("tbody .status")).to_have_text("draining")
    page.locator(".host a").click()
    expect(page.get_by_role("button", name="Take steps again")).to_be_visible()
    expect(page.get_by_text("of memory")).to_be_visible()
    page.goto(f"/runs/{run}")
    page.get_by_role("button", name="Cancel", exact=True).click()
    expect(page.locator("h1")).to_have_text("live cancelled")

    page.goto(f"/runs/{up.submit('late', [{'name': 'a', 'run': 'true'}])}/steps/a")
    expect(page.locator(".now").first).to_be_visible()
    worker = up.api("GET", "/v1/workers").json()["workers"][0]
    assert (worker["draining"], worker["slots_free"]) == (True, 0)
    up.cli("drain", worker["worker"], "--undo")
    expect(page.locator("h1")).to_contain_text("passed")


def test_a_log_of_a_million_lines_is_scrolled_searched_and_linked(page, up):
    run = up.submit("long", [{"name": "seq", "run": "seq 1000000"}])
    up.settled(run)
    page.goto(f"/runs/{run}/steps/seq")
    expect(row(page, 1)).to_have_text(re.compile(r"1$"))
    page.get_by_label("Lines").press("End")
    expect(row(page, 1000000).locator(".text")).to_be_in_viewport()
    assert page.locator(".row").count() < 200
    page.get_by_label("Search the log").fill("77777")
    page.keyboard.press("Enter")
    expect(page.locator("output")).to_have_text("1 of 19")
    page.get_by_label("Previous match").click()
    expect(row(page, 977777).locator("mark")).to_be_in_viewport()
    page.goto(f"/runs/{run}/steps/seq#L500000")
    expect(page.locator(".row.chosen .text")).to_have_text("500000")
    expect(page.locator(".row.chosen")).to_be_in_viewport()


def test_the_reference_has_every_route(page, up):
    page.get_by_role("link", name="API").click()
    for path, methods in up.api("GET", "/openapi.json").json()["paths"].items():
        for method in methods:
            expect(page.locator("summary").get_by_text(f"{method.upper()} {path}", exact=True)).to_be_visible()


@pytest.mark.short
def test_a_session_ends_with_signing_out_or_with_its_token(page, up):
    (cookie,) = page.context.cookies()
    assert (cookie["httpOnly"], cookie["sameSite"]) == (True, "Lax")
    session = {"Cookie": f"{cookie['name']}={cookie['value']}"}
    for forged in [{}, {"Origin": "http://127.0.0.1:1"}, {"Sec-Fetch-Site": "same-site"}]:
        for path in ["/sign-out", "/v1/gc"]:
            assert up.api("POST", path, "", session | forged).status_code == 403
    assert up.api("GET", "/v1/runs", "", session).ok
    page.get_by_role("button", name="Sign out").click()
    expect(page.get_by_label("Token")).to_be_visible()
    assert up.api("GET", "/v1/runs", "", session).status_code == 401

    reader = up.new_token("read", "red")
    page.goto("/sign-in?next=//127.0.0.1:1/")
    for token in ["wrong", reader]:
        page.get_by_label("Token").fill(token)
        page.get_by_role("button", name="Sign in").click()
    expect(page.get_by_text("No runs yet")).to_be_visible()
    expect(page.get_by_role("link", name="Submit")).to_have_count(0)
    up.cli("token", "revoke", reader)
    expect(page.get_by_label("Token")).to_be_visible()
