"""Workers of the chart and of compose.yaml see the layers of the Engine's containers, on both image stores."""

import os
import re
import subprocess

import pytest
import requests
import yaml

from tests.harness import ROOT, as_root
from tests.harness.engines import newer_programs

from .chart import container_of, named, pod_of, render, value_set
from .client import Client

MINIMAL = value_set("minimal")
ROOTS = ["/var/lib/docker", "/var/lib/containerd"]
SCRIPTS = ROOT / "scripts"


@pytest.fixture
def containerd_store(tmp_path_factory):
    """The chart values for a Docker Engine with the containerd image store. As under systemd, containerd has its own
    directory."""
    home = tmp_path_factory.mktemp("engine")
    path = newer_programs() + ":" + os.environ["PATH"]
    script = ["env", f"PATH={path}", "DOCKER_STORE=containerd", "LONGSHORE_TEST_DOCKER_2=", SCRIPTS / "services.sh"]
    as_root(*script, "up", home, "--only", "docker-2", "--while", str(os.getpid()))
    try:
        [engine] = re.findall(r"DOCKER_2=unix://(.*)", (home / "env").read_text())
        env = os.environ | {"DOCKER_HOST": f"unix://{engine}"}
        subprocess.run([SCRIPTS / "base-image.sh", "test"], env=env, check=True)
        roots = {"dataRoot": str(home / "data/docker-2"), "containerdRoot": str(home / "data/containerd-2")}
        yield {"worker": {"docker": {"socket": engine} | roots}}
    finally:
        as_root(*script, "down", home)


def reuses_a_container(node) -> bool:
    [coordinator], worker = node.start_coordinators(), node.start_worker()
    client = Client(coordinator.ready())
    worker.ready()
    client.passes({"run": "true"}, *({"name": f"child-{n}", "from": "step", "run": "touch /tmp/new"} for n in range(8)))
    metrics = requests.get(worker.url("metrics") + "/metrics").text
    return bool(re.search(r'longshore_worker_parents_total\{found="spare"\} [1-9]', metrics))


def test_siblings_share_a_container_and_the_value_of_earlier_releases_is_accepted(install, site):
    values = {"pools": [{"name": "default", "slots": 1}], "worker": {"reuseContainers": False}}
    assert reuses_a_container(install(MINIMAL, site, values))


def test_that_needs_no_directory_of_the_containerd_store(containerd_store, install, site):
    values = {"pools": [{"name": "default", "slots": 1}], "worker": {"docker": {"dataRoot": "", "containerdRoot": ""}}}
    assert reuses_a_container(install(MINIMAL, site, containerd_store, values))


@pytest.mark.parametrize(("snapshots", "way"), [("auto", "exchange"), ("commit", "commit_configured")])
def test_the_operator_chooses_how_snapshots_are_made(install, site, snapshots, way):
    node = install(MINIMAL, site, {"worker": {"snapshots": snapshots}})
    [coordinator], worker = node.start_coordinators(), node.start_worker()
    client = Client(coordinator.ready())
    worker.ready()
    client.passes({"run": "touch /new"}, {"name": "child", "from": "step", "fresh": True, "run": "cat /new"})
    assert f'longshore_worker_snapshots_total{{way="{way}"}} 1' in requests.get(worker.url("metrics") + "/metrics").text


@pytest.mark.short
@pytest.mark.parametrize(
    ("docker", "roots"),
    [({}, ROOTS), ({"dataRoot": ""}, []), ({"dataRoot": "/srv", "containerdRoot": "/srv"}, ["/srv"])],
)
def test_the_chart_mounts_each_store_once_and_at_its_own_path(docker, roots):
    workers = render(MINIMAL, {"worker": {"docker": docker}}).one("DaemonSet")
    mounts = [mount for mount in container_of(workers)["volumeMounts"] if mount["name"].endswith("-root")]
    assert [mount["mountPath"] for mount in mounts] == roots
    for mount in mounts:
        assert named(pod_of(workers)["spec"]["volumes"], mount["name"])["hostPath"]["path"] == mount["mountPath"]
        assert mount["readOnly"] and mount["mountPropagation"] == "HostToContainer"


@pytest.mark.short
@pytest.mark.parametrize("worker", ["worker-1", "worker-2"])
def test_compose_mounts_the_same(worker):
    with_defaults = re.sub(r"\$\{\w+:-([^}]*)\}", r"\1", (ROOT / "compose.yaml").read_text())
    assert {f"{root}:{root}:ro,rslave" for root in ROOTS} <= set(
        yaml.safe_load(with_defaults)["services"][worker]["volumes"]
    )
