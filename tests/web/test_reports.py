"""Tests the handling of test reports. pytest, Surefire and nextest run here to write their reports. `reports/record.sh`
recorded those of other tools."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.harness import CACHE

REPORTS = Path(__file__).parent / "reports"
MARKUP = "<img src=x onerror=alert(1)>"

PYTHON = """
import pytest
@pytest.fixture
def port(): raise OSError("no port")
def test_passes(): print("<noise>")
@pytest.mark.parametrize("tag", ["<b>"])
def test_fails(tag): assert tag == "é", "not equal"
def test_raises(port): pass
def test_waits(): pytest.skip("not now")
"""

RUST = """
#[test] fn passes() {}
#[test] fn fails() { assert_eq!("<b>", "é", "not equal"); }
#[test] fn wavers() { assert!(std::fs::create_dir("tried").is_err(), "not yet"); }
#[test] fn aborts() { std::process::abort() }
"""


def by_pytest(home):
    (home / "test_port.py").write_text(PYTHON)
    command = [sys.executable, "-m", "pytest", "--junitxml=junit.xml"]
    subprocess.run(command, cwd=home, env={"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}, check=False)
    return home


def by_surefire(home):
    shutil.copytree(REPORTS / "surefire", home, dirs_exist_ok=True)
    repository = f"-Dmaven.repo.local={CACHE}/surefire/repository"
    subprocess.run(["mvn", "--batch-mode", "--offline", repository, "test"], cwd=home, check=True)
    return home / "target/surefire-reports"


def by_nextest(home):
    (home / "Cargo.toml").write_text('[package]\nname = "port"\nedition = "2024"\n[lib]\npath = "lib.rs"\n[workspace]')
    (home / "lib.rs").write_text(RUST)
    (home / "nextest.toml").write_text('[profile.default]\nretries = 1\njunit.path = "junit.xml"')
    command = ["cargo", "nextest", "run", "--offline", "--no-fail-fast", "--config-file", "nextest.toml"]
    subprocess.run([*command, "--target-dir", "target"], cwd=home, check=False)
    return home / "target/nextest/default"


def recorded(name):
    return lambda home: Path(shutil.copy(REPORTS / f"{name}.xml", home)).parent


# For each test runner: how its reports are produced, and each reported test's state and words from its message.
RUNNERS = {
    "pytest": (
        by_pytest,
        {
            "test_port test_passes": ("passed", ""),
            "test_port test_fails[<b>]": ("failed", "AssertionError: not equal\nassert '<b>' == 'é'"),
            "test_port test_raises": ("failed", "OSError: no port"),
            "test_port test_waits": ("skipped", "not now"),
        },
    ),
    "surefire": (
        by_surefire,
        {
            "PortTest passes": ("passed", ""),
            "PortTest fails": ("failed", "expected: <<b>> but was: <é>"),
            "PortTest raises": ("failed", "no port"),
            "PortTest wavers": ("flaky", "not yet"),
            "PortTest waits": ("skipped", "not now"),
        },
    ),
    "nextest": (
        by_nextest,
        {
            "port passes": ("passed", ""),
            "port fails": ("failed", "not equal"),
            "port wavers": ("flaky", "not yet"),
            "port aborts": ("failed", "SIGABRT"),
        },
    ),
    "go-junit-report": (
        recorded("go"),
        {
            "app TestPasses": ("passed", ""),
            "app TestFails": ("failed", 'port_test.go:6: got "<b>"'),
            "app TestWaits": ("skipped", "not now"),
        },
    ),
    "jest-junit": (
        recorded("jest"),
        {
            "port port passes": ("passed", ""),
            "port port fails": ("failed", "expect(received).toBe(expected)"),
            "port port waits": ("skipped", ""),
        },
    ),
}


def reporting(script, name="test", junit="/*.xml"):
    return {"name": name, "run": script, "reports": {"junit": junit}, "keep_going": True}


def listed(up, run, step="test"):
    lines = up.api("GET", f"/v1/runs/{run}/steps/{step}/tests").content.splitlines()
    return {f"{it['suite']} {it['name']}".strip(): it for it in map(json.loads, lines)}


@pytest.mark.parametrize("runner", RUNNERS)
def test_a_failed_step_has_the_counts_and_messages_of_its_runner(up, page, tmp_path, runner):
    write, expected = RUNNERS[runner]
    sources = {"sources": [{"path": os.path.relpath(write(tmp_path)), "target": "/src"}], "workdir": "/src"}
    run = up.submit(runner, [reporting("echo some tests failed; false", junit="**/*.xml") | sources])
    up.settled(run)
    cases = listed(up, run)
    assert {name: it["state"] for name, it in cases.items()} == {name: state for name, (state, _) in expected.items()}
    for name, (_, words) in expected.items():
        assert words in cases[name].get("message", ""), cases[name]
    states = [state for state, _ in expected.values()]
    counts = {state: states.count(state) for state in ["failed", "flaky", "passed", "skipped"]}
    assert up.api("GET", f"/v1/runs/{run}/tests").json()["counts"] == counts

    page.goto(f"/runs/{run}/tests")
    expect(page.locator(".tests h2 .status")).to_have_text([f"{n} {state}" for state, n in counts.items() if n])
    shown = up.cli("show", run)
    for name, (state, words) in expected.items():
        is_named = state in ("failed", "flaky")
        assert (name in shown) == is_named
        if is_named:
            expect(page.locator(".cases li", has_text=name).locator("summary code")).to_contain_text(words)


@pytest.mark.short
def test_a_page_shows_the_first_failures_and_counts_the_others(up, page):
    cases = """seq 60 | sed 's|.*|<testcase name="t&"><failure/></testcase>|'"""
    run = up.submit("many failures", [reporting(f"(echo '<testsuite>'; {cases}; echo '</testsuite>') >/a.xml")])
    up.settled(run)
    for view in ["tests", "steps/test"]:
        page.goto(f"/runs/{run}/{view}")
        expect(page.locator(".tests .cases li")).to_have_count(50)
        expect(page.locator(".tests")).to_contain_text("10 more failed")


def test_a_bad_report_is_named_and_changes_no_outcome(up):
    good = """echo '<testsuite name="s"><testcase name="t"><failure/></testcase></testsuite>' >/good.xml"""
    bad = """: >/empty.xml; head -c 40 /good.xml >/cut.xml; echo '<!DOCTYPE a [<!ENTITY a "b">]><testsuite/>' >/e.xml"""
    steps = [
        reporting(f"{good}; {bad}", junit=["/*.xml", "/none/*.xml"]),
        reporting("truncate -s 129M /huge.xml", "huge"),
    ]
    run = up.submit("bad reports", steps)
    assert up.settled(run)["outcome"] == "passed"
    log = up.cli("logs", run)
    for words in [
        "`empty.xml` is left out: it is empty",
        "`cut.xml` is left out: ",
        "`e.xml` is left out: it declares entities",
        "`/none/*.xml` does not exist",
        "huge.xml` they have more than 128 MiB",
    ]:
        assert words in log
    assert list(listed(up, run)) == ["s t"]
    assert up.api("GET", f"/v1/runs/{run}/steps/huge/tests").status_code == 404


@pytest.mark.short
def test_names_and_messages_stay_text_and_hide_a_secret_that_has_another_name(up, page):
    up.cli("secret", "set", "STORED", stdin="hunter2-hunter2")
    failure = "<failure message='$GIVEN &#27;]0;title&#7;'>first\n$GIVEN ${STORED:-unset} $TAG</failure>"
    script = f"""echo "<testsuite><testcase name='$TAG'>{failure}</testcase></testsuite>" >/a.xml"""
    own = {"env": {"TAG": MARKUP.replace("<", "&lt;")}, "secrets": [{"name": "STORED", "env": "GIVEN"}]}
    run = up.submit("hostile tests", [reporting(script) | own])
    up.settled(run)
    assert listed(up, run)[MARKUP]["details"] == f"first\n*** unset {MARKUP}"
    assert "\x1b" not in up.cli("show", run)
    page.goto(f"/runs/{run}/steps/test")
    page.locator(".cases summary").press("Enter")
    expect(page.locator(".cases .lines")).to_be_visible()
    expect(page.locator(".cases li")).to_contain_text(MARKUP)
    expect(page.locator("main img")).to_have_count(0)
    expect(page.locator("#definition")).to_contain_text("STORED as GIVEN")


def test_a_cached_step_has_the_tests_of_its_result_also_after_a_cleanup(up):
    step = reporting("""echo '<testsuite><testcase name="kept"/></testsuite>' >/a.xml""") | {"cache": True}
    views = [up.settled(up.submit("cached tests", [step])) for _ in range(2)]
    up.cli("gc")
    assert [(view["steps"][0]["cached"], list(listed(up, view["run"]))) for view in views] == [
        (False, ["kept"]),
        (True, ["kept"]),
    ]
