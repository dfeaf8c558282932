"""Asks a real Prometheus what KEDA would ask it."""

import json
import subprocess
from contextlib import contextmanager
from pathlib import Path

import requests

from tests.charts.chart import texts_of
from tests.harness import TIMEOUT_S, free_port, until

from .fleet import NAMESPACE, OBJECTS, Fleet, pool_on, url_of

POOLS = ["default", "other"]


def custom(fleet: Fleet, kind: str) -> list[dict]:
    return [it["spec"] for it in json.loads(fleet.admin.run(f"kubectl get {kind} --output json"))["items"]]


@contextmanager
def prometheus(home: Path, port: int, fleet: Fleet):
    """Scrapes the coordinator with the PodMonitor's port and token, and with the labels that the operator adds."""
    [coordinator] = fleet.ready("coordinator")
    endpoint = custom(fleet, "podmonitor")[0]["podMetricsEndpoints"][0]
    token = endpoint["authorization"]["credentials"]
    secret = fleet.cluster.wait(f"{OBJECTS}/secrets")[token["name"]]
    target = url_of(coordinator, endpoint["port"]).removeprefix("http://")
    labels = {"namespace": NAMESPACE, "pod": coordinator["metadata"]["name"]}
    job = {
        "job_name": "pods",
        "scrape_interval": "250ms",
        "authorization": {"credentials": texts_of(secret)[token["key"]]},
        "static_configs": [{"targets": [target], "labels": labels}],
    }
    (home / "prometheus.json").write_text(json.dumps({"scrape_configs": [job]}))
    flags = ["--config.file=prometheus.json", "--storage.tsdb.path=tsdb", f"--web.listen-address=127.0.0.1:{port}"]
    with subprocess.Popen(["prometheus", "--log.level=warn", *flags], cwd=home) as process:
        try:
            yield
        finally:
            process.terminate()


def ask(url: str, query: str) -> list[float] | None:
    """Runs a query. Returns None while Prometheus is still starting."""
    try:
        answer = requests.get(f"{url}/api/v1/query", params={"query": query}, timeout=TIMEOUT_S)
    except requests.ConnectionError:
        return None
    if answer.status_code == 503:
        return None
    assert answer.ok, answer.text
    return [float(series["value"][1]) for series in answer.json()["data"]["result"]]


def test_a_pool_scales_by_the_wait_of_its_steps_and_not_by_busy_workers(fleet, values, tmp_path):
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    # No node has the label yet.
    pools = [pool_on("", name, nodeSelector={"scaled": name}, autoscaling={"enabled": True}) for name in POOLS]
    scaling = {"minReplicas": 0, "waitSeconds": 1, "prometheus": {"url": url}}
    fleet.helm(
        "install", values, {"pools": pools, "autoscaling": scaling, "metrics": {"podMonitor": {"enabled": True}}}
    )
    fleet.use_service()
    triggers = dict(zip(POOLS, (it["triggers"][0]["metadata"] for it in custom(fleet, "scaledobject")), strict=True))

    def wait(pool: str = "default") -> list[float] | None:
        return ask(triggers[pool]["serverAddress"], triggers[pool]["query"])

    def asks_for_more() -> bool:
        # A scrape that times out leaves no series until the next one.
        [seconds] = wait() or [0]
        return seconds > float(triggers["default"]["threshold"])

    with prometheus(tmp_path, port, fleet):
        # A pool that never had a worker.
        until("nothing waits", lambda: wait() == [0])
        long = fleet.submit({"run": "exec sleep 600"})
        until("the scaler asks for more", asks_for_more)
        until("nothing waits in the other pool", lambda: wait("other") == [0])

        fleet.admin.run("kubectl label node node-1 scaled=default")
        until("the slot is busy", lambda: ask(url, 'longshore_pool_slots{pool="default",state="busy"}') == [1])
        # At 0, KEDA would remove the worker under the running step.
        until("the pool counts as in use", lambda: wait() == [0.001])
        until("nothing waits in the other pool", lambda: wait("other") == [0])

        short = fleet.submit({"run": "true"})
        until("the scaler asks for more", asks_for_more)
        fleet.longshore("cancel", long)
        fleet.longshore("watch", short)
        until("nothing waits", lambda: wait() == [0])

        # A sandbox, such as that of an Actions job, holds no slot.
        box = fleet.longshore("sandbox", "create", "busybox:latest", "--network", "none")
        until(
            "the idle pool counts as in use",
            lambda: ask(url, 'longshore_pool_slots{pool="default",state="busy"}') == [0] and wait() == [0.001],
        )
        fleet.longshore("sandbox", "rm", box)
        until("nothing waits", lambda: wait() == [0])

        # Without a leader the waiting time is unknown. That must not look like an idle pool.
        fleet.check_runs(*fleet.pods("coordinator"))
        fleet.admin.run("kubectl scale statefulset longshore-coordinator --replicas=0")
        until("the series is gone", lambda: wait() == [])
