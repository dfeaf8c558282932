"""A Prometheus with a directory and a port of its own."""

import contextlib
import json
import subprocess
import time
from pathlib import Path

import requests

from tests.harness import ADMIN, TIMEOUT_S, services, until

from .fleet import free_address


class Prometheus:
    def __init__(self, home: Path) -> None:
        self.address, self.targets = free_address(), home / "targets.json"
        self.http = requests.Session()
        self.http.trust_env = False
        self.scrape({})
        fleet = {"job_name": "longshore", "scrape_interval": "1s", "authorization": {"credentials": ADMIN}}
        fleet["file_sd_configs"] = [{"files": [str(self.targets)]}]
        # Scrape RabbitMQ less often, because its metrics cost far more to produce than Longshore's.
        broker = {"job_name": "rabbitmq", "scrape_interval": "3s"}
        broker["static_configs"] = [
            {
                "targets": [services.variable("rabbitmq-metrics", "RABBITMQ_METRICS")],
                "labels": {"instance": "rabbitmq-1"},
            }
        ]
        config = home / "prometheus.yml"
        config.write_text(json.dumps({"scrape_configs": [fleet, broker]}))
        flags = [f"--config.file={config}", f"--storage.tsdb.path={home}/tsdb", f"--web.listen-address={self.address}"]
        with (home / "prometheus.log").open("w") as log:
            self.process = subprocess.Popen(["prometheus", *flags], stdout=log, stderr=log)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()

    def scrape(self, addresses: dict[str, str]) -> None:
        """Replaces the fleet's targets. A key becomes the label `instance`."""
        targets = [{"targets": [address], "labels": {"instance": name}} for name, address in addresses.items()]
        new = self.targets.with_suffix(".new")
        new.write_text(json.dumps(targets))
        new.replace(self.targets)

    def ask(self, path: str, **params: object) -> list | dict:
        response = self.http.get(f"http://{self.address}/api/v1/{path}", params=params, timeout=TIMEOUT_S)
        if response.status_code == 503:
            raise requests.ConnectionError("Prometheus is starting")
        assert response.ok, f"{params}: {response.text}"
        return response.json()["data"]

    def at(self, query: str, moment: float) -> list[dict]:
        return self.ask("query", query=query, time=moment)["result"]

    def between(self, query: str, start: int, end: int, step: int = 1) -> list[dict]:
        return self.ask("query_range", query=query, start=start, end=end, step=step)["result"]

    def until(self, query: str) -> list[dict]:
        """Waits until the query has a result."""

        def result() -> list[dict] | None:
            with contextlib.suppress(requests.ConnectionError):
                return self.at(query, time.time())

        return until(query, result)
