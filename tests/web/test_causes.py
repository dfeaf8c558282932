"""Tests how the cause of a failure is found in a log. `failures/record.sh` recorded the logs from the real tools."""

import subprocess
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.harness import BINARY, BUSYBOX
from tests.harness.browser import picture

from .user import pipeline, tab

CAUSES = {
    "gcc": "a.c:3:12: error: ",
    "ld": "undefined reference to `parse'",
    "rustc": "error[E0308]: mismatched types",
    "go": "./main.go:3:15: undefined: foo",
    "tsc": "src/a.ts(1,7): error TS2322",
    "maven": "[ERROR] /src/src/main/java/App.java:[1,24] incompatible types",
    "pytest": "E       AssertionError: assert '80' == 80",
}
NOISE = "echo 'checking for -lz... error: optional'; seq 20000 | sed 's/^/building part /'"


def failing(tool, name="build"):
    log = (Path(__file__).parent / f"failures/{tool}.log").read_text()
    script = f'{NOISE}; printf %s "$LOG"; seq 5000 | sed "s/^/cleaning up /"; exit 2'
    return {"name": name, "env": {"LOG": log}, "run": script, "keep_going": True}


@pytest.mark.parametrize("tool", [pytest.param(it, marks=[pytest.mark.short] * (it == "gcc")) for it in CAUSES])
def test_the_first_screen_has_the_cause(up, page, tool):
    run = up.submit(tool, [failing(tool)])
    up.settled(run)
    page.goto(f"/runs/{run}")
    for cause in [page.get_by_label("Cause"), page.locator(".row.error")]:
        expect(cause).to_contain_text(CAUSES[tool])
        expect(cause).to_be_in_viewport(ratio=1)
    tab(page, "Failures")
    expect(page.locator(".failure mark")).to_contain_text(CAUSES[tool])
    expect(page.locator(".failure .lines")).to_contain_text("cleaning up 5000")
    if tool == "rustc":
        picture(page, "cause-rustc")
    shown = up.cli("show", run)
    assert 0 < shown.index(CAUSES[tool]) < shown.index("more\n") < shown.index("cleaning up 4991")
    line = up.api("GET", f"/v1/runs/{run}/steps/build/log/excerpt").json()["cause"]
    assert up.api("GET", f"/v1/runs/{run}/steps/build/log/outline").json()["marks"] == [{"kind": "error", "line": line}]


def test_the_end_of_a_run_repeats_the_cause(up, tmp_path):
    command, text = [BINARY, "run", "-"], pipeline("here", [failing("go")])
    env = up.env | {"LONGSHORE_STATE": str(tmp_path)}
    printed = subprocess.run(command, env=env, input=text, capture_output=True, text=True, check=False).stdout
    assert CAUSES["go"] in printed[printed.index("✗ build: ") :]


@pytest.mark.short
def test_steps_with_one_cause_are_one_card(up, page):
    run = up.submit("three", [failing("go", "lint"), failing("go", "test"), failing("tsc", "web")])
    up.settled(run)
    page.goto(f"/runs/{run}/failures")
    expect(page.locator(".failure h2")).to_have_text(["2 steps failed exit code 2", "web failed exit code 2"])
    expect(page.locator(".failure .named a")).to_have_text(["lint", "test"])


def test_a_steps_page_says_what_it_runs_and_cancels_it(up, page):
    own = {
        "env": {"A": "<b>"},
        "resources": {"memory": "1GiB"},
        "secrets": ["KEY"],
        "network": {"allow": ["a.example"]},
    }
    child = {"name": "it's", "from": "first", "command": ["echo", "a b"], "pool": "nobody"} | own
    run = up.submit("defined", [{"name": "first", "run": "true", "network": "internet", "pool": "nobody"}, child])
    page.goto(f"/runs/{run}/steps/it's")
    card = page.locator("#definition")
    for text in ["echo 'a b'", f"first, on {BUSYBOX}", "A=<b>", "1 GiB of memory", "KEY", "a.example"]:
        expect(card).to_contain_text(text)
    expect(card.locator(".whole")).to_have_text(f"longshore debug {run[-8:]} 'it'\\''s'")
    picture(page, "definition")
    page.get_by_role("button", name="Cancel this step").click()
    expect(page.locator(".subject")).to_contain_text("cancelled")
    assert up.api("GET", f"/v1/runs/{run}/steps/first").json()["outcome"] is None
    assert up.api("GET", f"/v1/runs/{run}/steps/it's/definition").json()["image"] == BUSYBOX
    read = up.api("GET", f"/v1/runs/{run}/steps/it's/definition", up.new_token("read")).json()
    assert read["step"]["spec"]["env"] == {"A": "…"}
    page.goto(f"/runs/{run}/steps/first")
    expect(card).to_contain_text("internet")
    up.cli("cancel", run)


@pytest.mark.short
def test_a_search_takes_a_part(up, page):
    labels = ["--label", "branch=fix/100%", "--label", "commit=5d41402abc", "--label", "other=hidden"]
    run = up.submit("Assemble-app", [{"name": "a", "run": "true"}], *labels)
    for part, finds in [("assemble", 1), ("100%", 1), ("5D4140", 1), (run[-9:], 1), ("hidden", 0), ("assembl_", 0)]:
        assert [it["run"] for it in up.api("GET", "/v1/runs", params={"search": part}).json()["runs"]] == [run] * finds
    page.get_by_label("Search").fill("semble")
    page.keyboard.press("Enter")
    expect(page.locator("#runs tbody tr")).to_have_count(1)


def test_an_unknown_address_gets_a_page(up, page):
    assert page.goto("/no/such/page").status == 404
    page.get_by_role("link", name="All runs").click()
    expect(page.get_by_role("heading", name="Runs")).to_be_visible()
    assert up.api("GET", "/v1/nothing").headers["content-type"] == "application/problem+json"


def test_a_word_that_all_steps_print_does_not_make_them_equal(up, page):
    script = "echo 'error: optional'; echo going on; seq 30; echo lacks ${{ matrix.n }}; false"
    run = up.submit("two", [{"name": "t", "matrix": {"n": [1, 2]}, "run": script, "keep_going": True}])
    up.settled(run)
    page.goto(f"/runs/{run}/failures")
    expect(page.locator(".failure .lines")).to_contain_text(["lacks 1", "lacks 2"])
