"""Asks a real Prometheus what KEDA would ask it."""

import json
import subprocess
from contextlib import contextmanager
from pathlib import Path

import requests

from tests.harness import BUSYBOX, TIMEOUT_S, free_port, until

from .chart import value_set
from .client import Client
from .node import Pod


@contextmanager
def prometheus(home: Path, port: int, coordinator: Pod):
    """Scrapes the coordinator with the PodMonitor's port and token, and with the labels that the operator adds."""
    node = coordinator.node
    endpoint = node.rendering.one("PodMonitor")["spec"]["podMetricsEndpoints"][0]
    token = endpoint["authorization"]["credentials"]
    target = coordinator.url(endpoint["port"]).removeprefix("http://")
    job = {
        "job_name": "pods",
        "scrape_interval": "250ms",
        "authorization": {"credentials": node.secrets[token["name"]][token["key"]]},
        "static_configs": [{"targets": [target], "labels": {"namespace": node.namespace, "pod": coordinator.name}}],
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


def test_a_pool_scales_by_the_wait_of_its_steps_and_not_by_busy_workers(install, site, tmp_path):
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    scaled = {
        "pools": [{"name": name, "slots": 1, "autoscaling": {"enabled": True}} for name in ["default", "other"]],
        "autoscaling": {"minReplicas": 0, "waitSeconds": 1, "prometheus": {"url": url}},
    }
    node = install(value_set("monitoring"), site, scaled)
    [coordinator] = node.start_coordinators()

    def trigger(pool: str) -> dict:
        return node.rendering.one("ScaledObject", pool)["spec"]["triggers"][0]["metadata"]

    def wait(pool: str = "default") -> list[float] | None:
        return ask(trigger(pool)["serverAddress"], trigger(pool)["query"])

    def asks_for_more() -> bool:
        # A scrape that times out leaves no series until the next one.
        [seconds] = wait() or [0]
        return seconds > float(trigger("default")["threshold"])

    with prometheus(tmp_path, port, coordinator):
        client = Client(coordinator.ready())
        # A pool that never had a worker.
        until("nothing waits", lambda: wait() == [0])
        long = client.submit({"run": "exec sleep 600"})
        until("the scaler asks for more", asks_for_more)
        until("nothing waits in the other pool", lambda: wait("other") == [0])

        worker = node.start_worker()
        until("the slot is busy", lambda: ask(url, 'longshore_pool_slots{pool="default",state="busy"}') == [1])
        # At 0, KEDA would remove the worker under the running step.
        until("the pool counts as in use", lambda: wait() == [0.001])
        until("nothing waits in the other pool", lambda: wait("other") == [0])

        short = client.submit({"run": "true"})
        until("the scaler asks for more", asks_for_more)
        client.run("cancel", long)
        client.run("watch", short)
        until("nothing waits", lambda: wait() == [0])

        # A sandbox, such as that of an Actions job, holds no slot.
        box = client.run("sandbox", "create", BUSYBOX, "--network", "none").strip()
        until(
            "the idle pool counts as in use",
            lambda: ask(url, 'longshore_pool_slots{pool="default",state="busy"}') == [0] and wait() == [0.001],
        )
        client.run("sandbox", "rm", box)
        until("nothing waits", lambda: wait() == [0])

        # Without a leader the waiting time is unknown. That must not look like an idle pool.
        for pod in [worker, coordinator]:
            pod.terminate()
            assert pod.exit_code() == 0
        until("the series is gone", lambda: wait() == [])
