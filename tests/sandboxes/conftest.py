"""Fleets that serve sandboxes, with E2B's SDK pointed at them."""

import pytest
from e2b import Sandbox

from tests.harness import docker, host_image, services

from .fleet import BASE, Fleet, second_engine


@pytest.fixture(scope="session", autouse=True)
def base_image():
    assert host_image("sandbox") == BASE


@pytest.fixture(scope="session")
def shared(tmp_path_factory):
    own = Fleet(tmp_path_factory.mktemp("fleet"), "--sandbox-overcommit", 4).start_worker()
    yield own
    own.stop()


@pytest.fixture
def fleet(shared, monkeypatch):
    return shared.use(monkeypatch)


@pytest.fixture
def new_fleet(tmp_path, monkeypatch):
    """Starts a coordinator with these flags, for this test alone."""
    started = []

    def start(*flags, spares=0, **variables):
        started.append(Fleet(tmp_path, "--sandbox-spares", spares, *flags, **variables).use(monkeypatch))
        return started[0]

    yield start
    started[0].stop()


@pytest.fixture
def two_hosts(new_fleet):
    """A fleet for the examples. It has their image, and room for 32 sandboxes of 1 GiB."""
    fleet = new_fleet("--sandbox-overcommit", 4)
    # The public image runs as root.
    docker("build", "--tag", "python:3.15-slim", fleet.write("slim", {"Dockerfile": f"FROM {BASE}\nUSER root"}))
    docker("save", "--output", fleet.home / "slim.tar", "python:3.15-slim")
    docker("load", "--input", fleet.home / "slim.tar", engine=second_engine())
    for name, engine in [("near", services.engine()), ("far", second_engine())]:
        fleet.start_worker(name, "--docker", engine, "--host-memory", "4GiB")
    return fleet


@pytest.fixture
def create(fleet):
    """A wrapper for `Sandbox.create` that kills the sandboxes when the test ends."""
    made = []

    def one(*args, **how):
        made.append(Sandbox.create(*args, **how))
        return made[-1]

    yield one
    for sandbox in made:
        sandbox.kill()


@pytest.fixture
def box(create):
    return create()
