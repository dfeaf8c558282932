"""The chart and compose.yaml show workers the directories of both image stores."""

import re

import pytest
import yaml

from tests.harness import ROOT

from .chart import container_of, named, pod_of, render, value_set

pytestmark = pytest.mark.short

MINIMAL = value_set("minimal")
ROOTS = ["/var/lib/docker", "/var/lib/containerd"]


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


@pytest.mark.parametrize("worker", ["worker-1", "worker-2"])
def test_compose_mounts_the_same(worker):
    with_defaults = re.sub(r"\$\{\w+:-([^}]*)\}", r"\1", (ROOT / "compose.yaml").read_text())
    assert {f"{root}:{root}:ro,rslave" for root in ROOTS} <= set(
        yaml.safe_load(with_defaults)["services"][worker]["volumes"]
    )
