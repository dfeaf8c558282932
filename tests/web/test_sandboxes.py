"""Tests what the web UI and the command line show of sandboxes."""

import pytest
from playwright.sync_api import expect

from tests.harness.browser import picture

from .user import User, signed_in

MARKUP = "<img src=x onerror=alert(1)>"


@pytest.fixture
def start(tmp_path, browser):
    """Starts a `longshore up` that records this many commands. Returns it with a sandbox and a browser page."""
    here, pages = User(tmp_path), []

    def started(history):
        here.env["LONGSHORE_SANDBOX_HISTORY"] = str(history)
        # A sandbox template needs /bin/bash.
        script = """printf '#!/bin/sh\\nexec /bin/sh "$@"' >/bin/bash; chmod +x /bin/bash"""
        run = here.up().submit("agent", [{"name": "tools", "run": script, "snapshot": "always"}])
        here.settled(run)
        box = here.cli("sandbox", "create", f"run:{run[-8:]}/tools", "--network", "none").strip()
        pages.append(signed_in(browser, here))
        return here, box, next(pages[0])

    yield started
    list(pages[0])
    here.stop()


@pytest.mark.short
def test_a_sandbox_has_its_commands_up_to_the_limit_and_is_no_run(start):
    here, box, page = start(history=5)
    page.get_by_role("link", name="Sandboxes").click()
    page.locator("#sandboxes tbody a").first.click()
    scripts = {"ls /usr/bin | wc -l": 0, "cat >/notes.txt <<END\nfirst line\nEND": 0, "grep -c second /notes.txt": 1}
    for script, code in (scripts | {f"echo '{MARKUP}'": 0, "make test": 127, "echo unrecorded": 0}).items():
        here.cli("sandbox", "exec", box, "--", "sh", "-c", script, code=code)
    expect(page.locator(".commands .status")).to_have_text([f"exit code {code}" for code in [0, 0, 1, 0, 127]])
    expect(page.locator(".commands")).to_contain_text(MARKUP)
    expect(page.locator("main img")).to_have_count(0)
    expect(page.locator("main")).to_contain_text("more commands than are kept")
    expect(page.locator("main")).not_to_contain_text("unrecorded")
    picture(page, "sandbox")

    here.cli("sandbox", "rm", box)
    expect(page.locator("h1")).to_contain_text("closed")
    expect(page.locator(".commands tbody tr")).to_have_count(5)
    page.get_by_role("link", name="Log and limits").click()
    expect(page.locator("h1")).to_contain_text("closed")
    page.get_by_role("link", name="Runs").click()
    expect(page.locator(".runs .title")).to_have_text(["agent"])
    assert here.cli("show", "last").startswith("agent ")
    assert "closed" in here.cli("ls", "--sandboxes")


def test_an_operator_turns_the_record_of_commands_off(start):
    here, box, page = start(history=0)
    here.cli("sandbox", "exec", box, "--", "echo", "private")
    here.cli("sandbox", "rm", box)
    page.goto(f"/sandboxes/{box}")
    run = page.get_by_role("link", name="Log and limits").get_attribute("href").split("/")[-1]
    here.settled(run)
    page.reload()
    expect(page.locator("main")).to_contain_text("None are recorded")
    assert "private" not in here.cli("logs", run)
