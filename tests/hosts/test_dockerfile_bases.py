"""With `pull: always`, a built image follows each image that BuildKit uses, however the Dockerfile names it."""

import pytest

from tests.harness import BUSYBOX
from tests.harness.engines import newer_programs

from .disks import own_host
from .registry import running_registry
from .test_pulls import SHOW, seen


@pytest.fixture
def registry(tmp_path):
    with running_registry(tmp_path) as running:
        yield running


@pytest.fixture
def host(user, registry):
    """A host whose BuildKit has patterns, and lets `ONBUILD` copy from an image."""
    with own_host(user, programs=newer_programs("sid")) as own, registry.serving(own.engine):
        own.start_worker()
        yield own


def run(user, dockerfile, **keys):
    """Returns the version that a cached step sees, and whether the step was a cache hit."""
    user.write("build", {"Dockerfile": dockerfile})
    ended = user.run({"image": {"build": "build"}, "cache": True, "run": SHOW} | keys)
    assert ended.outcome() == "passed"
    return seen(user), "✓ cached" in ended.text


def test_a_name_with_a_pattern_is_watched(user, registry, host):
    dockerfile = f"ARG NAME=app.3\nFROM {registry.host}/${{NAME%.*}}\n"
    registry.push("app.3", "unused")
    host.docker("pull", registry.push("app", "one"))
    assert run(user, dockerfile, pull="always") == ("one", False)
    assert run(user, dockerfile, pull="always") == ("one", True)
    registry.push("app", "two")
    assert run(user, dockerfile) == ("one", True)
    assert run(user, dockerfile, pull="always") == ("two", False)


@pytest.mark.parametrize("cause", ["name", "trigger"])
def test_an_image_whose_name_is_not_known_is_never_outdated(user, registry, host, cause):
    image = registry.push("app", "one")
    host.docker("pull", image)
    dockerfile = f"FROM {registry.host}/$TARGETSTAGE AS app\n"
    if cause == "trigger":
        host.docker("create", "--name", "base", BUSYBOX, "true")
        host.docker("commit", "--change", f"ONBUILD COPY --from={image} /version /", "base", "with-trigger")
        dockerfile = "FROM with-trigger\n"
    assert run(user, dockerfile) == ("one", False)
    host.docker("pull", registry.push("app", "two"))
    assert run(user, dockerfile) == ("two", False)
    registry.push("app", "three")
    assert run(user, dockerfile) == ("two", False)
    assert run(user, dockerfile, pull="always") == ("three", False)
    assert len(host.images("longshore/built")) == 4, "one for each run, and none of a trial"


@pytest.mark.short
def test_versions_of_buildkit_that_disagree_about_a_name(user, registry):
    """Engine 20.10 has no patterns, and takes the default. The newer Engines read another name."""
    registry.push("old", "one")
    registry.push("new", "one")
    dockerfile = f"ARG FULL=new.1\nARG NAME=${{FULL%.*}}\nFROM {registry.host}/${{NAME:-old}}\n"
    assert run(user, dockerfile, pull="always") == ("one", False)
    for name in ["old", "new"]:
        registry.push(name, "two")
    assert run(user, dockerfile, pull="always") == ("two", False)
