"""Follows docs/guides/kubernetes.md with the chart's defaults. Each test continues where the one before ended."""

import pytest

from tests.charts import guide
from tests.harness import until

from .cluster import is_ready
from .fleet import WORKERS, metric, restarts_of

NODES = ["node-1", "node-2"]


@pytest.fixture(scope="module", autouse=True)
def printed(fleet):
    fleet.start_afresh()
    printed = ""
    for command in guide.typed(guide.blocks("From nothing to a fleet")[-1][1]):
        printed += fleet.type(command)
        if command.endswith("&"):
            fleet.admin.until("longshore health 127.0.0.1:7420")
    fleet.type("kill $!")
    fleet.use_service()
    yield printed
    fleet.uninstall()


def test_from_nothing_to_a_fleet(printed):
    assert "the pool default runs steps" in printed and "greet | hello from" in printed


def test_workers_go_by_their_nodes_and_doctor_works_in_their_pods(fleet):
    assert sorted(fleet.workers()) == NODES
    checks = fleet.admin.json(f"kubectl exec {WORKERS} -- longshore --output json doctor")
    fine = {it["name"].lower() for it in checks if it["state"] in {"ok", "warning"}}
    assert {"docker", "rabbitmq", "coordinator"} <= fine, checks


def test_a_fan_out_crosses_nodes_without_docker_commit(fleet):
    # Six steps that wait cannot all run on one worker with four slots.
    child = "cat /from-parent; echo waiting; until [ -e /go ]; do sleep 0.1; done"
    parent = {"run": "echo inherited >/from-parent"}
    run = fleet.submit(parent, {"name": "child", "from": "step", "matrix": {"n": list(range(6))}, "run": child})
    until("all six run", lambda: fleet.longshore("logs", run).count("waiting") == 6)
    assert all(fleet.workers()[node]["running"] for node in NODES)
    for node in NODES:
        fleet.cluster.nodes[node].end_waiting_step()
    assert fleet.longshore("watch", run).count("inherited") == 6
    ways = {
        way: sum(metric(pod, f'longshore_worker_snapshots_total{{way="{way}') for pod in fleet.pods("worker"))
        for way in ["exchange", "commit"]
    }
    assert ways["exchange"] > 0 and ways["commit"] == 0


def test_a_node_is_drained_during_a_step(fleet):
    node = fleet.start_waiting_step()
    draining = fleet.admin.spawn(f"longshore drain {node.name} --wait", "/root/drain.log")
    until("the worker drains", lambda: fleet.workers()[node.name].get("draining"))
    fleet.admin.run(f"kubectl drain {node.name} --ignore-daemonsets --delete-emptydir-data")
    assert fleet.workers()[node.name]["running"] == 1
    node.end_waiting_step()
    assert fleet.admin.wait(draining) == 0
    fleet.admin.check_waiting_step_passed_at_once()
    fleet.admin.run(f"kubectl uncordon {node.name}; longshore drain {node.name} --undo")


def test_a_killed_worker_takes_its_step_over(fleet):
    node = fleet.start_waiting_step()
    container = fleet.worker_on(node)["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://")
    node.run(f"ctr --namespace k8s.io tasks kill --signal KILL {container}")
    fleet.worker_on(node, lambda pod: restarts_of(pod) and is_ready(pod))
    node.end_waiting_step()
    fleet.admin.check_waiting_step_passed_at_once()


def test_a_worker_that_leaves_is_not_lost(fleet):
    fleet.admin.run("kubectl label node node-2 longshore/pool-")
    until("its lease has ended", lambda: not fleet.workers()["node-2"]["alive"])
    [line] = [it for it in fleet.longshore("workers").splitlines() if "node-2" in it]
    assert " left " in line and "lost" not in line
    ask = 'busybox wget -qO- --header "Authorization: Bearer $LONGSHORE_TOKEN" $LONGSHORE_COORDINATOR/metrics'
    assert "longshore_leases_ended_total 0" in fleet.admin.run(ask)
