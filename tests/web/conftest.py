"""Processes of the binary under test, and a browser. `scripts/test-web.sh` sets the variables."""

import json
import os
import shutil
import subprocess
import time
import uuid
from pathlib import Path

import pytest
import requests
from harness import host_image
from playwright.sync_api import expect, sync_playwright

os.environ["no_proxy"] = "127.0.0.1"

ADMIN = "admin-token"
BUSYBOX = "longshore-test/busybox:latest"
TIMEOUT_S = 60  # far longer than anything here takes


class Longshore:
    """One state directory, and the process that serves it."""

    def __init__(self, home: Path, token: str = ADMIN) -> None:
        self.home, self.token, self.url, self.process = home, token, "", None
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("LONGSHORE_")}
        self.env |= {"LONGSHORE_STATE": str(home / "state"), "LONGSHORE_TOKEN": token}
        self.env["DOCKER_HOST"] = os.environ["LONGSHORE_TEST_DOCKER_1"]
        self.env |= {"LONGSHORE_AMQP": os.environ["LONGSHORE_TEST_AMQP"], "LONGSHORE_PREFIX": f"web-{uuid.uuid4().hex}"}

    def up(self) -> "Longshore":
        command = [os.environ["LONGSHORE_BINARY"], "up", "--listen", "127.0.0.1:0", "--slots", "4"]
        self.process = subprocess.Popen(command, env=self.env, stdout=subprocess.PIPE, text=True)
        self.url = self.process.stdout.readline().strip()
        assert self.url.startswith("http://127.0.0.1:")
        return self

    def coordinator(self, *flags: str) -> "Longshore":
        """Starts a coordinator that has no workers and sends no webhooks."""
        command = [os.environ["LONGSHORE_BINARY"], "coordinator", "--listen", "127.0.0.1:0", "--pause-webhooks", *flags]
        self.process = subprocess.Popen(
            command, env=self.env | {"LONGSHORE_LOG": "off"}, stderr=subprocess.PIPE, text=True
        )
        ready = next(line for line in self.process.stderr if "ready on" in line)
        self.url = self.env["LONGSHORE_COORDINATOR"] = ready.split()[-1]
        return self

    def worker(self, *flags: str) -> subprocess.Popen:
        """Starts a worker for this coordinator. The caller must stop it."""
        command = [os.environ["LONGSHORE_BINARY"], "worker", "--state", str(self.home / uuid.uuid4().hex), *flags]
        worker = subprocess.Popen(command, env=self.env | {"LONGSHORE_LOG": "off"}, stderr=subprocess.PIPE, text=True)
        next(line for line in worker.stderr if "ready" in line)
        return worker

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait(TIMEOUT_S) == 0

    def cli(self, *args: str, stdin: str = "", code: int = 0) -> str:
        command = [os.environ["LONGSHORE_BINARY"], *args]
        done = subprocess.run(
            command, env=self.env, input=stdin, capture_output=True, text=True, timeout=2 * TIMEOUT_S, check=False
        )
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout if code == 0 else done.stderr

    def api(
        self, method: str, path: str, token: str | None = None, headers: dict | None = None, **rest: object
    ) -> requests.Response:
        token = self.token if token is None else token
        headers = ({"Authorization": f"Bearer {token}"} if token else {}) | (headers or {})
        return requests.request(
            method, self.url + path, headers=headers, timeout=TIMEOUT_S, allow_redirects=False, **rest
        )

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


def docker(*args: str) -> list[str]:
    command = ["docker", "--host", os.environ["LONGSHORE_TEST_DOCKER_1"], *args]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()


def tab(page, name):
    """Opens a tab of the run that the page shows."""
    page.get_by_label("Views of the run").get_by_role("link", name=name).click()


def until(condition):
    """Polls until the condition holds. Use it when there is no event to wait for."""
    deadline = time.monotonic() + TIMEOUT_S
    while not (found := condition()):
        assert time.monotonic() < deadline
        time.sleep(0.05)
    return found


@pytest.fixture(scope="session")
def up(tmp_path_factory):
    longshore = Longshore(tmp_path_factory.mktemp("up")).up()
    yield longshore
    longshore.stop()


@pytest.fixture(scope="session")
def browser():
    expect.set_options(timeout=TIMEOUT_S * 1000)
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=os.environ.get("CHROMIUM") or shutil.which("chromium"))


@pytest.fixture
def page(browser, up):
    yield from signed_in(browser, up)


def signed_in(browser, up):
    """Yields a browser page that is signed in as the admin. A JavaScript error, a Content Security Policy violation
    or a request to another site fails the test."""
    context, problems = browser.new_context(base_url=up.url, viewport={"width": 1200, "height": 800}), []
    page = context.new_page()
    page.set_default_timeout(TIMEOUT_S * 1000)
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


@pytest.fixture(scope="session")
def with_pytest(tmp_path_factory):
    """An image with Python and a copy of the pytest that runs these tests."""
    context = tmp_path_factory.mktemp("image")
    installed = Path(pytest.__file__).parents[1]
    for pattern in ["pytest", "_pytest", "pytest-*.dist-info", "pluggy*", "iniconfig", "packaging", "pygments"]:
        for package in installed.glob(pattern):
            shutil.copytree(package, context / "packages" / package.name)
    shutil.copy(installed / "py.py", context / "packages")
    lines = [f"FROM {host_image('python')}", "COPY packages /packages", "ENV PYTHONPATH=/packages"]
    (context / "pytest").write_text("#!/usr/bin/python3\nimport pytest\nraise SystemExit(pytest.main())\n")
    (context / "pytest").chmod(0o755)
    lines.append("COPY pytest /usr/local/bin/")
    (context / "Dockerfile").write_text("\n".join(lines))
    docker("build", "--quiet", "--tag", "longshore-test/pytest", str(context))
    return "longshore-test/pytest"
