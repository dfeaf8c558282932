"""`longshore run` and `longshore up` share one history: runs, cache, pins and cleanup."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.harness import BINARY, until
from tests.harness.browser import picture

from .user import User, pipeline

FIXTURES = Path(__file__).parents[2] / "longshore/tests"
NEW_ID = "cat /proc/sys/kernel/random/uuid"


@pytest.fixture
def here(tmp_path):
    longshore = User(tmp_path, token="")
    yield longshore
    longshore.stop()


def run_here(here, name, steps, code=0):
    here.cli("run", "-", stdin=pipeline(name, steps), code=code)
    return listed(here)[0]["run"]


def listed(here):
    return [json.loads(line) for line in here.cli("ls", "--output", "json").splitlines()]


@pytest.mark.short
def test_the_page_and_the_api_of_up_show_a_run_of_run_and_do_not_change_it(here, browser):
    run = run_here(here, "mine", [{"name": "a", "outputs": ["/f"], "run": "touch /f; echo last words; exit 3"}], code=1)
    here.up().settled(here.submit("served", [{"name": "a", "run": "true"}]))
    newest = here.api("GET", "/v1/runs?limit=1").json()
    older = here.api("GET", f"/v1/runs?cursor={newest['next_cursor']}").json()
    assert [it["name"] for it in newest["runs"] + older["runs"]] == ["served", "mine"]
    for query in ["name=mine", "state=failed"]:
        assert [it["run"] for it in here.api("GET", f"/v1/runs?{query}").json()["runs"]] == [run]
    assert here.api("GET", f"/v1/runs/{run}/steps/a/outputs").status_code == 200
    for action in ["cancel", "retry", "repeat", *(f"steps/a/{it}" for it in ["cancel", "retry", "approve", "debug"])]:
        refused = here.api("POST", f"/v1/runs/{run}/{action}", json={})
        assert (refused.status_code, refused.json()["error"]["code"]) == (409, "other_process"), action
    again = pipeline("again", [{"name": "a", "run": "true"}])
    plan = json.loads(here.cli("plan", "-", "--format", "json", stdin=again))
    assert here.api("POST", "/v1/runs", json={"run": run, "pipeline": plan}).json()["error"]["code"] == "run_exists"

    page = browser.new_page(base_url=here.url)
    page.goto("/")
    page.locator(f'a[href$="/runs/{run}"]').first.click()
    expect(page.locator("#run")).to_contain_text(f"longshore retry {run[-8:]}")
    expect(page.locator(":is(#run, #head) button")).to_have_count(0)
    picture(page, "run-of-run")
    expect(page.locator('.row[data-line="1"]')).to_contain_text("last words")
    page.close()


def test_up_follows_a_run_of_run_and_sees_that_it_was_killed(here):
    here.up()
    steps = [{"name": "a", "run": "echo first; sleep 1; echo second; sleep 600"}]
    (here.home / "p.yaml").write_text(pipeline("live", steps))
    process = subprocess.Popen([BINARY, "run", here.home / "p.yaml"], env=here.env)
    run = until("the run is listed", lambda: here.api("GET", "/v1/runs").json()["runs"])[0]["run"]
    lines = here.api("GET", f"/v1/runs/{run}/logs?step=a&follow=true", stream=True).iter_lines(chunk_size=1)
    assert [next(lines), next(lines)] == [b"first", b"second"]
    assert "interrupted" not in here.api("GET", f"/v1/runs/{run}").json()
    process.kill()
    process.wait()
    assert list(lines) == []
    assert "started by `longshore run`" in here.cli("watch", run, "--coordinator", here.url, code=2)
    assert here.api("GET", f"/v1/runs/{run}").json()["interrupted"]
    assert ">interrupted<" in here.api("GET", "/").text
    assert "1 interrupted run" in here.cli("gc")


def test_a_run_of_a_stopped_up_is_interrupted_until_that_starts_again(here):
    run = here.up().submit("waits", [{"name": "a", "pool": "nobody", "run": "true"}])
    assert not listed(here)[0]["interrupted"]
    here.stop()
    assert listed(here)[0]["interrupted"]
    assert "resume the run with `longshore up`" in here.cli("show")
    assert "`longshore up`, which is not running" in here.cli("retry", code=2)
    assert here.cli("gc", "--keep", "0s") == "nothing to delete\n"
    here.up().cli("cancel", run)
    assert not listed(here)[0]["interrupted"]


def test_each_hits_what_the_other_has_cached_also_after_its_run_is_deleted(here):
    def steps(key):
        build = {"name": "a", "cache": {"key": key}, "outputs": ["/id"], "run": f"{NEW_ID} | tee /id"}
        return [build, {"name": "b", "from": "a", "run": "cat /id"}]

    def ids(run):
        return {here.cli("logs", run, step) for step in "ab"}

    first, second = f"{here.home}-1", f"{here.home}-2"
    made_by_run = ids(run_here(here, "run", steps(first)))
    here.up()
    assert ids(here.settled(here.submit("up", steps(first)))["run"]) == made_by_run
    made_by_up = ids(here.settled(here.submit("up", steps(second)))["run"])
    here.stop()
    assert ids(run_here(here, "run", steps(second))) == made_by_up
    assert len(made_by_run | made_by_up) == 2

    assert "deleted 3 runs" in here.cli("gc", "--keep-bytes", "1KiB")
    assert ids(run_here(here, "run", steps(second))) == made_by_up
    assert "1 snapshot" in here.cli("gc", "--keep", "0s")
    assert listed(here) == []
    assert list((here.home / "state/cache").iterdir()) == []


def test_run_and_up_apply_their_limits_to_their_own_runs_and_gc_to_all(here):
    steps = [{"name": "a", "run": "true"}]
    of_run = run_here(here, "run", steps)
    here.env["LONGSHORE_KEEP"] = "0s"
    here.up()
    pinned = here.submit("pinned", [{"name": "a", "pool": "nobody", "run": "true"}])
    here.cli("pin", pinned)
    here.cli("cancel", pinned)
    here.submit("up", steps)
    until("the other runs are gone", lambda: [it["run"] for it in listed(here)] == [pinned, of_run])
    here.stop()

    here.cli("unpin", pinned)
    newest = [run_here(here, "run", steps) for _ in range(2)][-1]
    assert [it["run"] for it in listed(here)] == [newest, pinned]

    del here.env["LONGSHORE_KEEP"]
    here.up().cli("gc", "--keep", "0s")
    assert [it["run"] for it in listed(here)] == [pinned], "its store has a writer"
    here.stop()
    here.cli("gc", "--keep", "0s")
    assert listed(here) == []


def test_up_shares_what_it_had_for_itself_in_format_4(here):
    state = here.home / "state"
    shutil.copytree(FIXTURES / "format-4/up/state", state)
    (run,) = listed(here)

    def read():
        here.cli("get", run["run"], "build", "-o", str(here.home / "out"))
        pinned = json.loads(here.cli("gc", "--keep", "0s", "--dry-run", "--output", "json"))["pinned"]
        return here.cli("logs", run["run"]), (here.home / "out/built").read_text(), [it["run"] for it in pinned]

    before = read()
    assert (before[0].count("\n"), before[1:]) == (200_001, ("built\n", [run["run"]]))
    here.up()
    assert not (state / "up/blobs").exists()
    assert len(list((state / "cache").iterdir())) == 1
    assert read() == before
    here.stop()
    assert read() == before


def test_last_is_the_last_run_that_the_token_sees(tmp_path):
    here = User(tmp_path).up()
    try:
        steps = [{"name": "a", "run": "true"}]
        own = here.submit("own", steps)
        here.submit("other", steps, "--token", here.new_token("read,submit", "red"))
        assert own in here.cli("watch", "last")
    finally:
        here.stop()
