"""One Gitea, one fleet and one browser for all tests."""

import pytest

from tests.harness.browser import TIMEOUT_MS

from .fleet import Fleet
from .gitea import Gitea, Repository


@pytest.fixture(scope="session")
def gitea():
    server = Gitea()
    yield server
    server.remove()


@pytest.fixture(scope="session")
def fleet(tmp_path_factory):
    own = Fleet(tmp_path_factory.mktemp("fleet")).serve("--repository-bytes", "8MiB")
    yield own
    own.stop()


@pytest.fixture
def app(gitea, fleet, tmp_path):
    """A repository that has one commit and is connected to the coordinator."""
    repository = Repository(gitea, tmp_path, gitea.user("owner"))
    repository.push({"README": "an app"})
    fleet.connect(repository)
    yield repository
    fleet.call("repo", "remove", repository.name)


@pytest.fixture
def fork(gitea, app, tmp_path):
    return Repository(gitea, tmp_path, gitea.user("stranger"), fork_of=app)


@pytest.fixture
def forks_allowed(fleet):
    fleet.ok("policy", "set", "-", stdin="pools: {default: {forks: true}}")
    yield
    fleet.ok("policy", "set", "-", stdin="pools: {}")


@pytest.fixture
def new_page(browser, fleet):
    """Opens browser pages, each with its own cookies. A JavaScript error or a Content Security Policy violation in the
    web UI fails the test."""
    contexts, problems = [], []

    def opened():
        contexts.append(browser.new_context(base_url=fleet.url, viewport={"width": 1200, "height": 800}))
        page = contexts[-1].new_page()
        page.set_default_timeout(TIMEOUT_MS)
        page.on("pageerror", lambda error: page.url.startswith(fleet.url) and problems.append(error.stack))
        page.on("console", lambda said: "Content Security Policy" in said.text and problems.append(said.text))
        return page

    yield opened
    for context in contexts:
        context.close()
    assert problems == []


def pytest_collection_modifyitems(items):
    """Reorders the tests, so that others run while the test of schedules is waiting for the next full minute."""
    items.sort(key=lambda item: {"test_a_schedule_is_read": 0, "test_a_schedule_fires_once": 2}.get(item.name, 1))
