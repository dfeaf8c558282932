"""The release `longshore` of the guide, as its admin sees it from a shell on node-0."""

import json
import shlex
import subprocess
import uuid
from collections.abc import Callable

import requests
from requests.adapters import HTTPAdapter

from tests.charts.chart import container_of, merged, named
from tests.harness import TIMEOUT_S, check, until

from .cluster import Cluster, is_ready
from .machine import Machine

NAMESPACE = "longshore"
OBJECTS = f"/api/v1/namespaces/{NAMESPACE}"
WORKERS = "daemonset/longshore-worker-default"


class Fleet:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.admin = cluster, cluster.nodes["node-0"]
        self.broker, self.volume = "", ""

    # ---- the release ---------------------------------------------------------------------------------------------

    def type(self, command: str) -> str:
        """Runs a command in the admin's own shell, which keeps its variables and its background jobs."""
        log = self.cluster.home / "typed.log"
        log.unlink(missing_ok=True)
        code = self.admin.tell(f"{{ {command}\n}} >{log} 2>&1 </dev/null; printf $?")
        assert code == "0", f"{command}\n{log.read_text()}\n{self.admin.run('kubectl get pods,events --output wide')}"
        return log.read_text()

    def start_afresh(self) -> dict:
        """Provides a new volume. Returns the values that keep a release from what earlier ones have left."""
        name = f"test-{uuid.uuid4().hex[:8]}"
        self.volume = self.cluster.add_volume(self.admin, name)
        return {"broker": {"prefix": name}, "worker": {"stateHostPath": f"/var/lib/{name}"}}

    def helm(self, verb: str, *layers: dict, chart: str = "charts/longshore", flags: str = "", code: int = 0) -> str:
        """Adds the layers to the guide's first values."""
        self.admin.write("more.json", json.dumps(merged(*layers)))
        return self.admin.run(f"helm {verb} longshore {chart} -f values.yaml -f more.json {flags} 2>&1", code)

    def use_service(self) -> None:
        """Sends the admin's commands to the Service. Unlike a port forwarding, that outlasts the coordinator's pod."""
        self.admin.export(LONGSHORE_COORDINATOR=f"http://longshore-coordinator.{NAMESPACE}.svc.cluster.local:8080")
        self.admin.until("longshore workers")

    def uninstall(self) -> None:
        """Checks the runs first, if a coordinator is there to show them."""
        try:
            for pod in [it for it in self.pods("coordinator") if is_ready(it) and not is_stopping(it)][:1]:
                self.check_runs(pod)
        finally:
            print(self.admin.call("kubectl logs --prefix --tail=40 --selector app.kubernetes.io/instance=longshore")[1])
            self.admin.run("helm uninstall longshore --wait; kubectl delete pod longshore-test --ignore-not-found")
            self.cluster.wait(f"{OBJECTS}/pods", lambda pods: list(pods) == ["rabbitmq"])
            self.admin.run("kubectl delete pvc,pv --all")

    def check_runs(self, coordinator: dict) -> None:
        if any(it["name"] == "LONGSHORE_DATABASE" for it in container_of(coordinator)["env"]):
            client = check.psql(self.in_pod(coordinator, "echo $LONGSHORE_DATABASE"))
        else:
            on_its_node = ["nsenter", f"--target={self.admin.process.pid}", "--mount"]
            client = [*on_its_node, *check.sqlite(f"{self.volume}/coordinator.db")]

        def ask(query: str) -> list[str]:
            return subprocess.check_output([*client, query], text=True).splitlines()

        token = self.in_pod(coordinator, "echo $LONGSHORE_TOKEN")
        check.Coordinator(url_of(coordinator, "http"), token, ask, HTTPAdapter()).check_runs()

    # ---- its pods ------------------------------------------------------------------------------------------------

    def pods(self, component: str) -> list[dict]:
        return of_component(self.cluster.wait(f"{OBJECTS}/pods"), component)

    def ready(self, component: str, count: int = 1) -> list[dict]:
        def found(pods: dict) -> list[dict]:
            return [it for it in of_component(pods, component) if is_ready(it) and not is_stopping(it)]

        return found(self.cluster.wait(f"{OBJECTS}/pods", lambda pods: len(found(pods)) == count))

    def worker_on(self, node: Machine, condition: Callable[[dict], object] = is_ready) -> dict:
        """Waits until the node has a worker's pod that meets the condition."""

        def found(pods: dict) -> list[dict]:
            return [
                it for it in of_component(pods, "worker") if it["spec"].get("nodeName") == node.name and condition(it)
            ]

        return found(self.cluster.wait(f"{OBJECTS}/pods", found))[0]

    def until_replaced(self, node: Machine, old: dict) -> None:
        self.worker_on(node, lambda pod: pod["metadata"]["uid"] != old["metadata"]["uid"] and is_ready(pod))

    def in_pod(self, pod: dict, script: str) -> str:
        return self.admin.run(f"kubectl exec {pod['metadata']['name']} -- sh -c {shlex.quote(script)}")

    # ---- its users -----------------------------------------------------------------------------------------------

    def longshore(self, *arguments: str, stdin: str = "") -> str:
        return self.admin.run(f"longshore {shlex.join(arguments)} <<<{shlex.quote(stdin)}")

    def workers(self) -> dict[str, dict]:
        return {it["host"]: it for it in self.admin.json("longshore --output json workers")}

    def submit(self, *steps: dict) -> str:
        steps = [{"name": "step"} | ({} if "from" in step else {"image": "busybox:latest"}) | step for step in steps]
        return self.longshore("submit", "-", stdin=json.dumps({"name": "test", "steps": steps}))

    def passes(self, *steps: dict) -> str:
        return self.longshore("watch", self.submit(*steps))

    def start_waiting_step(self) -> Machine:
        """Returns the node that runs it."""
        self.admin.start_waiting_step()
        [host] = until("a worker has it", lambda: [host for host, it in self.workers().items() if it["running"]])
        # Workers before 0.5.0 go by the names of their pods.
        nodes = {pod["metadata"]["name"]: pod["spec"].get("nodeName") for pod in self.pods("worker")}
        return self.cluster.nodes[nodes.get(host, host)]


def pool_on(node: str, name: str = "default", **more: object) -> dict:
    place = {
        "nodeSelector": {"kubernetes.io/hostname": node},
        "tolerations": [{"key": "longshore/pool", "operator": "Exists"}],
    }
    return {"name": name, "slots": 1} | place | more


def of_component(pods: dict[str, dict], component: str) -> list[dict]:
    return [it for it in pods.values() if it["metadata"]["labels"].get("app.kubernetes.io/component") == component]


def is_stopping(pod: dict) -> bool:
    return "deletionTimestamp" in pod["metadata"]


def restarts_of(pod: dict) -> int:
    return sum(it["restartCount"] for it in pod["status"].get("containerStatuses", []))


def url_of(pod: dict, port: str) -> str:
    container = container_of(pod)
    scheme = "https" if any(it.startswith("--tls-cert") for it in container["args"]) else "http"
    return f"{scheme}://{pod['status']['podIP']}:{named(container['ports'], port)['containerPort']}"


def metric(worker: dict, start: str) -> float:
    """The sum of the series whose lines begin so."""
    lines = requests.get(url_of(worker, "metrics") + "/metrics", timeout=TIMEOUT_S).text.splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(start))
