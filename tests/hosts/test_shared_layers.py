"""The containerd store pulls no layer that is already unpacked, even if the layer's blob is gone (moby#49784)."""

import io
import json
import tarfile
import threading
from contextlib import contextmanager

import pytest

from tests.harness import ADMIN, TIMEOUT_S, as_root, until
from tests.harness.engines import newer_programs

from .disks import own_host
from .registry import compressed, digest, layer, running_registry, small_layer

SHARED_BLOB = digest(compressed(layer("shared"))).removeprefix("sha256:")
# Trixie's Engine runs an image that lacks a blob, and sid's hides its configuration.
ENGINES = ["trixie", "sid"]


@contextmanager
def host_with_images(user, engine):
    """Yields a host and its registry, which has the images `one`, `two` and `three`. They share their lowest layer."""
    programs = newer_programs(engine)
    with (
        running_registry(user.home) as registry,
        own_host(user, "containerd", programs=programs) as host,
        registry.serving(host.engine),
    ):
        yield host, registry, [registry.push(name, "shared", [small_layer(name)]) for name in ["one", "two", "three"]]


def passes_on(user, image, pool="default"):
    parent = {"name": "parent", "image": image, "cache": True, "pool": pool, "run": "echo x >/x"}
    ended = user.run(parent, {"from": "parent", "pool": "default", "run": "grep x /x; grep shared /version"})
    return ended.outcome() == "passed" and all(len(step["attempts"]) == 1 for step in ended.steps.values())


def saves_its_layers(host, image):
    saved = host.disk.folder / "saved.tar"
    host.docker("save", "--output", saved, image)
    as_root("chmod", "644", saved)
    with tarfile.open(saved) as archive:
        [manifest] = json.load(archive.extractfile("manifest.json"))
        return set(manifest["Layers"]) <= set(archive.getnames())


def load_snapshot_of_0_4_0(host, base):
    """Makes an image as that release did: one small blob stands for the layers of the base."""
    [inspected] = json.loads(host.docker("image", "inspect", base))
    below = inspected["RootFS"]["Layers"]
    marker = small_layer("marker")
    config = {
        "os": "linux",
        "architecture": inspected["Architecture"],
        "config": {"Labels": {"longshore.exchanged-above": f"{len(below)} {inspected['Id']}"}},
        "rootfs": {"type": "layers", "diff_ids": [*below, digest(marker)]},
    }
    name = f"longshore/cache:{'0' * 40}-{'0' * 32}.local"
    manifest = [{"Config": "config.json", "RepoTags": [name], "Layers": ["0.tar"] * (len(below) + 1)}]
    files = {
        "0.tar": marker,
        "config.json": json.dumps(config).encode(),
        "manifest.json": json.dumps(manifest).encode(),
    }
    with tarfile.open(host.disk.folder / "snapshot.tar", "w") as archive:
        for path, content in files.items():
            entry = tarfile.TarInfo(path)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    host.docker("load", "--input", archive.name)


def damage(host, one, *images):
    host.docker("pull", one)
    load_snapshot_of_0_4_0(host, one)
    host.docker("rmi", one)
    for image in images:
        host.docker("pull", image)
        assert not saves_its_layers(host, image)


def version_of(host, image):
    return host.docker("run", "--rm", "--network", "none", image, "sh", "-c", "cat /version").strip()


@pytest.mark.parametrize(
    ("engine", "removal", "maker"),
    [
        pytest.param("trixie", "rmi", "default", marks=pytest.mark.short),
        ("trixie", "prune", "sender"),
        ("sid", "rmi", "sender"),
        ("sid", "prune", "default"),
    ],
)
def test_a_snapshot_keeps_no_layer_of_its_base_without_its_blob(user, engine, removal, maker):
    with host_with_images(user, engine) as (host, _, [one, two, _]):
        host.start_worker()
        user.worker(ADMIN, "--pool", "sender")
        assert passes_on(user, one, maker)
        assert (len(host.stacks()), host.images("longshore/cache")) == (1, [])
        until("no container uses the base", lambda: not host.docker("ps", "-aq", "--filter", f"ancestor={one}"))
        if removal == "rmi":
            host.docker("rmi", one)
        else:
            host.docker("system", "prune", "--all", "--force")
        assert not host.images(one)
        # No worker is involved in this pull, so nothing is repaired.
        host.docker("pull", two)
        assert saves_its_layers(host, two)
        assert passes_on(user, two)

        user.stop()
        host.remove_stacks()
        host.docker("rmi", two)
        until("the layer is gone", lambda: host.sizes(SHARED_BLOB) == host.sizes("version") == [])


@pytest.mark.sampled("engine")
@pytest.mark.parametrize("engine", ENGINES)
def test_damaged_images_are_repaired_and_keep_their_content_and_their_tags(user, engine):
    with host_with_images(user, engine) as (host, registry, [one, two, three]):
        # Trixie's Engine does not list damaged images, so a worker finds only the one that it needs.
        damaged = [two, three] if engine == "sid" else [two]
        damage(host, one, *damaged)
        host.docker("tag", damaged[-1], "alias:1")
        registry.push("three" if engine == "sid" else "two", "moved")

        host.start_worker()
        assert passes_on(user, two)
        for image in [*damaged, "alias:1"]:
            assert saves_its_layers(host, image)
            assert version_of(host, image) == "shared"


@pytest.mark.sampled("engine")
@pytest.mark.parametrize("engine", ENGINES)
def test_an_image_that_the_workers_own_pull_damages_is_repaired(user, engine):
    with host_with_images(user, engine) as (host, _, [one, two, _]):
        damage(host, one)
        host.start_worker()
        assert passes_on(user, two)
        assert saves_its_layers(host, two)


@pytest.mark.parametrize(("engine", "fault"), [("trixie", "refusal"), ("sid", "refusal"), ("sid", "kill")])
def test_an_interrupted_repair_loses_no_tag(user, engine, fault):
    with host_with_images(user, engine) as (host, registry, [one, two, _]):
        damage(host, one, two)
        host.docker("tag", two, "alias:1")
        host.docker("tag", two, "reused:1")
        other = registry.push("other", "other")
        host.docker("pull", other)
        asked = threading.Event()

        def fail_pull():
            if fault == "kill":
                host.worker.kill()
            asked.set()

        registry.lost_layer = (layer("shared"), fail_pull)
        host.start_worker()
        user.ok("submit", user.file({"image": two, "run": "true"}))
        assert asked.wait(TIMEOUT_S)
        user.call("cancel", "last")
        assert not host.images("alias")
        host.docker("tag", other, "reused:1")
        registry.push("two", "moved")

        registry.lost_layer = None
        if fault == "kill":
            host.worker.wait()
            host.start_worker()
        else:
            assert passes_on(user, two)
        for image, version in [(two, "shared"), ("alias:1", "shared"), ("reused:1", "other")]:
            assert saves_its_layers(host, image)
            assert version_of(host, image) == version


@pytest.mark.parametrize("remedy", ["step", "prune"])
def test_a_step_says_what_to_do_about_a_second_damaged_image_that_the_engine_does_not_list(user, remedy):
    with host_with_images(user, "trixie") as (host, _, [one, two, three]):
        damage(host, one, two, three)
        host.start_worker()
        failed = user.run({"image": two, "run": "true"})
        assert failed.outcome() == "infra" and "docker image prune --all" in failed.text
        if remedy == "step":
            assert passes_on(user, three)
        else:
            host.docker("image", "prune", "--all", "--force")
        assert passes_on(user, two)
        assert saves_its_layers(host, two)
