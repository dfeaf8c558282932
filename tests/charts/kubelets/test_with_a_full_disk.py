"""A kubelet with its default limits shares Docker's disk. These tests come last: it remembers pressure for minutes."""

import pytest

from tests.charts import guide
from tests.harness import until

from .cluster import has_condition
from .fleet import metric


@pytest.fixture
def node(cluster):
    node = cluster.nodes["node-1"]
    # The kubelet deletes images that no container uses, and this cluster has no registry.
    node.run("ctr -n k8s.io images ls -q | xargs -I{} ctr -n k8s.io images label {} io.cri-containerd.pinned=pinned")
    yield node
    node.run("rm -f /var/lib/filler")


def size_and_used(node):
    size, free = map(int, node.run("df --block-size=1 --output=size,avail /var/lib | tail -n 1").split())
    return size, size - free


def fill(node, share):
    """Somebody else's file brings the node's disk to this level."""
    size, used = size_and_used(node)
    node.run(f"fallocate --length {int(share * size - used)} /var/lib/filler")
    return size


def test_a_worker_frees_its_disk_before_the_kubelet_minds(fleet, install, node):
    worker = install()
    size = fill(node, 0.73)
    fleet.passes(
        {"run": "head -c 150m /dev/urandom >/large", "cache": True}, {"name": "child", "from": "step", "run": "true"}
    )
    until("the snapshot is removed", lambda: size_and_used(node)[1] < 0.75 * size)
    until("the worker counts it", lambda: metric(worker, "longshore_worker_evictions_total"))


def test_a_worker_stays_and_returns_under_disk_pressure(fleet, install, node):
    [(_, quota)] = guide.blocks("Disks")
    fleet.type(*guide.typed(quota))
    old = install()
    fill(node, 0.92)
    fleet.cluster.wait("/api/v1/nodes", lambda nodes: has_condition(nodes[node.name], "DiskPressure"))
    node.until(f"cat {fleet.cluster.home}/{node.name}-kubelet.log", prints="cannot evict a critical pod")
    fleet.admin.run(f"kubectl delete pod {old['metadata']['name']}")
    fleet.until_replaced(node, old)
    fleet.passes({"run": "touch /file", "cache": True}, {"name": "child", "from": "step", "run": "ls /file"})
