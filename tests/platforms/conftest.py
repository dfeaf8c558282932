"""Today's Engines, each in a newer Debian with that Debian's RabbitMQ."""

import os
import shutil
import subprocess

import pytest

from tests.harness import BINARY, ROOT, SCALE, SEED, guests
from tests.platforms import engines

ENGINES = ("$LONGSHORE_TEST_DOCKER_1", "$LONGSHORE_TEST_DOCKER_2")
# The tests start from the first ones. By the others, which are empty, workers know their Engine and hold namespaces.
STAYING_IMAGES = ("longshore-test/", "longshore-worker:", "longshore-holder:")


@pytest.fixture(scope="session", params=engines.ENGINES)
def debian(request):
    # The guest has no compiler.
    actor = ["cargo", "test", "--locked", "--quiet", "--package", "longshore-tests", "--lib", "the_actor_is_built"]
    subprocess.run(actor, cwd=ROOT, check=True)
    release, store = engines.ENGINES[request.param]
    with guests.shared_folder(request.param, request.session) as folder, guests.debian(release, folder) as guest:
        if request.param == engines.DOCKER_29:
            guest.tell(f"PATH={engines.built_dockerd()}:$PATH")
        guest.export(DOCKER_STORE=store, LONGSHORE_TEST_BINARY=shutil.copy(BINARY, folder))
        guest.export(SCALE=SCALE, **({"SEED": SEED} if os.environ.get("SEED") else {}))
        # This chain is flattened only once. Each step takes several times as long with the containerd store.
        guest.export(LONGSHORE_CHAIN_STEPS=110)
        guest.run("install -D -m 644 tests/platforms/devices.json /run/cdi/harmless.json")
        try:
            guest.run(
                f"scripts/services.sh up {folder}/services --only rabbitmq,docker-1,docker-2,registry --base-images"
            )
            guest.tell(f'eval "$(scripts/services.sh env {folder}/services)"')
            guest.run(f"DOCKER_HOST={ENGINES[0]} scripts/base-image.sh debian-cc")
            yield guest
        finally:
            guest.run(f"scripts/services.sh down {folder}/services")


@pytest.fixture
def guest(debian):
    """The Debian, in whose Engines the test must leave no image and no container."""
    before = inventory(debian)
    yield debian
    assert inventory(debian) - before == set()


def inventory(guest):
    # `doctor` imports the empty image, and lists the store of layers. Tests delete cached snapshots behind the workers'
    # backs, and the image below them loses its tag only at such a listing.
    for engine in ENGINES:
        guest.call(f"LONGSHORE_STATE={guest.folder}/state $LONGSHORE_TEST_BINARY doctor --docker {engine}")
    listings = ("images --format '{{.Repository}}:{{.Tag}} {{.ID}}'", "ps --all --format '{{.Names}}'")
    return {
        (engine, line)
        for engine in ENGINES
        for listing in listings
        for line in guest.run(f"docker --host {engine} {listing}").splitlines()
        if not line.startswith(STAYING_IMAGES)
    }
