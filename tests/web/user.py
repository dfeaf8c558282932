"""A user of the web UI and the API, who always has the same token."""

import json
import subprocess
from pathlib import Path

import requests
from playwright.sync_api import expect

from tests.harness import ADMIN, BUSYBOX, TIMEOUT_S, Longshore
from tests.harness.browser import TIMEOUT_MS


class User(Longshore):
    def __init__(self, home: Path, token: str = ADMIN) -> None:
        super().__init__(home)
        self.env["LONGSHORE_TOKEN"], self.process = token, None

    def up(self) -> User:
        self.url, self.process = super().up("--slots", 4)
        return self

    def coordinator(self, *flags: str) -> User:
        """Starts a coordinator that has no workers and sends no webhooks."""
        super().coordinator("--pause-webhooks", *flags)
        self.process = self.processes[-1]
        return self

    def worker(self, *flags: str) -> subprocess.Popen:
        """Starts a worker that keeps the containers of failed steps, as users' workers do."""
        state = self.home / f"worker-{len(self.processes)}"
        return self.start("ready", "worker", "--state", state, *flags, token=None)[1]

    def stop(self) -> None:
        super().stop()
        assert not self.process or self.process.returncode == 0

    def cli(self, *args: str, stdin: str = "", code: int = 0) -> str:
        """Runs `longshore` in the working directory. Returns its standard output, or else its error."""
        how = {"env": self.variables(args), "input": stdin, "capture_output": True, "text": True}
        done = subprocess.run([self.binary, *args], timeout=TIMEOUT_S, check=False, **how)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout if code == 0 else done.stderr

    def api(
        self, method: str, path: str, token: str | None = None, headers: dict | None = None, **rest: object
    ) -> requests.Response:
        token = self.env["LONGSHORE_TOKEN"] if token is None else token
        return super().api(method, path, token, headers, allow_redirects=False, **rest)

    def submit(self, name: str, steps: list[dict], *flags: str) -> str:
        return self.cli("submit", "-", *flags, stdin=pipeline(name, steps)).strip()

    def settled(self, run: str) -> dict:
        self.api("GET", f"/v1/runs/{run}/events")  # ends with the run
        return self.api("GET", f"/v1/runs/{run}").json()

    def new_token(self, scopes: str, tenant: str = "default") -> str:
        return self.cli("token", "add", "test", "--scopes", scopes, "--tenant", tenant).strip()


def pipeline(name: str, steps: list[dict]) -> str:
    return json.dumps(
        {"name": name, "steps": [step if "from" in step else {"image": BUSYBOX} | step for step in steps]}
    )


def tab(page, name):
    """Opens a tab of the run that the page shows."""
    page.get_by_label("Views of the run").get_by_role("link", name=name).click()


def signed_in(browser, up):
    """Yields a browser page that is signed in as the admin. A JavaScript error, a Content Security Policy violation
    or a request to another site fails the test."""
    context, problems = browser.new_context(base_url=up.url, viewport={"width": 1200, "height": 800}), []
    page = context.new_page()
    page.set_default_timeout(TIMEOUT_MS)
    page.on("pageerror", lambda error: problems.append(error.stack))
    page.on("console", lambda said: "Content Security Policy" in said.text and problems.append(said.text))
    page.on("request", lambda request: request.url.startswith(up.url) or problems.append(request.url))
    page.goto("/")
    page.get_by_label("Token").fill(ADMIN)
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", name="Runs")).to_be_visible()
    yield page
    context.close()
    assert problems == []
