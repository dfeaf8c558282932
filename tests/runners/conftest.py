"""One Gitea and one fleet for most tests."""

import pytest

from tests.harness import host_image, until

from .workflows import App, RunnerFleet, add_address, containers, start_gitea


@pytest.fixture(scope="session", autouse=True)
def machine():
    add_address()
    host_image("runner")


@pytest.fixture(scope="session")
def gitea(tmp_path_factory):
    server = start_gitea(tmp_path_factory.mktemp("gitea"))
    yield server
    server.remove()


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    own = RunnerFleet(tmp_path_factory.mktemp("fleet")).start_worker()
    yield own
    own.stop()


@pytest.fixture
def app(gitea, fleet, tmp_path):
    """A repository with runners. None of them and no container may be left in the end."""
    own = App(gitea, tmp_path, gitea.user("owner"))
    own.begin()
    fleet.set_labels()
    fleet.connect(own, "--runners", "--warm-for-forks")
    yield own
    print(fleet.ok("repo", "show", own.name))
    fleet.ok("repo", "remove", own.name)
    fleet.await_rest()
    until("no runner is left", lambda: not own.runners())
    until("no container is left", lambda: not containers())
