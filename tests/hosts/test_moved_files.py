"""Whatever a step does to its files, its child sees the same: on this host, on the other store, and from a registry."""

from ast import literal_eval
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.harness import ADMIN, BUSYBOX, SCALE, SEED, as_root, services, shell

from .disks import NOT_ROOT, own_host
from .registry import running_registry

IMAGE = "longshore-test/random-files:latest"
PROGRAM = "/usr/bin/python3 -BS /random_files.py"
CHAINS = 2 * SCALE
EXACT = ("file", "exact", "links")


@pytest.fixture(scope="module")
def image_tar(tmp_path_factory):
    """Busybox with this machine's Python, and the modules that `random_files.py` needs."""
    folder = tmp_path_factory.mktemp("image")
    modules = 'import random_files, sys; print(*(getattr(it, "__file__", "") for it in sys.modules.values()))'
    script = f"""
        mkdir root; cd root
        container=$(docker create {BUSYBOX} true); docker export $container | tar x; docker rm $container
        cp {Path(__file__).with_name("random_files.py")} .
        files="/usr/bin/python3 $(/usr/bin/python3 -BSc '{modules}' | grep -o '/usr/[^ ]*')"
        for file in $files $(ldd $files 2>/dev/null | grep -o '/[^ :]*' | sort -u); do install -D $file .$file; done
        chmod 755 .; tar cf ../image.tar ."""
    shell(script, folder)
    return folder / "image.tar"


def lines(text, kinds):
    return [line for line in text.splitlines() if line.startswith(kinds)]


def linked_pairs(text):
    groups = [literal_eval(line.removeprefix("links ")) for line in lines(text, "links")]
    return {(one, other) for names in groups for one in names for other in names}


def check_chain(user, seed, here, there, kinds):
    """Three layers move `there`, get one more, and move back. These `kinds` of lines must stay the same.

    Returns the last snapshot, and the log of the step that has made it.
    """

    def step(name, parent, pool, verb):
        start = {"from": parent} if parent else {"image": IMAGE}
        return start | {"name": name, "pool": pool, "fresh": True, "run": f"{PROGRAM} {verb} {seed}-{name}"}

    print(f"SEED={seed}")
    ended = user.run(
        step("one", None, here, "change"),
        step("two", "one", here, "change"),
        step("three", "two", here, "change"),
        step("beside", "three", here, "look"),
        step("moved", "three", there, "look"),
        step("four", "moved", there, "change") | {"cache": True},
        step("back", "four", here, "look"),
    )
    assert {name: len(it["attempts"]) for name, it in ended.steps.items()} == dict.fromkeys(ended.steps, 1)
    logs = {name: user.ok("logs", "last", name) for name in ended.steps}
    assert lines(logs["three"], "file"), logs
    for child, parent in [("beside", "three"), ("moved", "three"), ("back", "four")]:
        assert lines(logs[child], kinds) == lines(logs[parent], kinds), child
        # A commit keeps every hard link. On the containerd store, it also keeps one that a step has broken without
        # changing the file.
        assert linked_pairs(logs[child]) >= linked_pairs(logs[parent]), child
    return ended.steps["four"]["attempts"][0]["snapshot"], logs["four"]


@contextmanager
def two_engines(user, image_tar, through):
    """Gives a host beside the usual Engine, and the flags that make snapshots move `through` a registry or not."""
    with own_host(user, "containerd") as host, running_registry(user.home) as registry:
        for engine in (services.engine(), host.engine):
            as_root("docker", "--host", engine, "import", image_tar, IMAGE)
        yield host, registry, ["--registry", f"{registry.upstream}/snapshots"] if through == "registry" else []


def check_both_directions(user, kinds):
    """The workers have the pools `containerd` and `overlay2`."""
    pools = ["containerd", "overlay2"]
    return [check_chain(user, seed, *pools[:: 1 if seed % 2 else -1], kinds) for seed in range(SEED, SEED + CHAINS)]


@pytest.mark.parametrize("through", [pytest.param("coordinator", marks=pytest.mark.short), "registry"])
def test_a_child_sees_its_parents_files_everywhere(user, image_tar, through):
    with two_engines(user, image_tar, through) as (host, registry, flags):
        host.start_worker("--pool", "containerd", *flags, prefix=NOT_ROOT)
        user.worker(ADMIN, "--pool", "overlay2", "--slots", "1", *flags)
        for snapshot, log in check_both_directions(user, EXACT if flags else (*EXACT, "holes")):
            assert lines(log, "renamed")
            if flags:
                pushed = f"{registry.host}/snapshots:{snapshot.removeprefix('longshore/').replace(':', '-')}"
                run = ["docker", "--host", services.engine(2), "run", "--rm", "--network", "none", pushed]
                assert lines(as_root(*run, *PROGRAM.split(), "look"), EXACT) == lines(log, EXACT), "with plain Docker"
        assert host.stacks()


@pytest.mark.parametrize("through", ["coordinator", "registry"])
def test_files_move_to_and_from_a_worker_that_only_commits(user, image_tar, through):
    with two_engines(user, image_tar, through) as (host, _, flags):
        host.start_worker("--pool", "containerd", *flags)
        user.worker(ADMIN, "--pool", "overlay2", "--slots", "1", "--snapshots", "commit", *flags)
        check_both_directions(user, ("file", "links"))
