"""A Prometheus with a directory and a port of its own."""

import contextlib
import json
import os
import time
from pathlib import Path

import requests
from processes import Processes, free_address

TIMEOUT_S = 240  # twice the longest wait on an idle machine


class Prometheus:
    def __init__(self, home: Path, processes: Processes, token: str) -> None:
        self.address, self.targets = free_address(), home / "targets.json"
        self.http = requests.Session()
        self.http.trust_env = False
        self.scrape({})
        fleet = {"job_name": "longshore", "scrape_interval": "1s", "authorization": {"credentials": token}}
        fleet["file_sd_configs"] = [{"files": [str(self.targets)]}]
        # Scrape RabbitMQ less often, because its metrics cost far more to produce than Longshore's.
        broker = {"job_name": "rabbitmq", "scrape_interval": "3s"}
        broker["static_configs"] = [
            {"targets": [os.environ["LONGSHORE_TEST_RABBITMQ_METRICS"]], "labels": {"instance": "rabbitmq-1"}}
        ]
        config = home / "prometheus.yml"
        config.write_text(json.dumps({"scrape_configs": [fleet, broker]}))
        flags = [f"--config.file={config}", f"--storage.tsdb.path={home}/tsdb", f"--web.listen-address={self.address}"]
        processes.start("prometheus", ["prometheus", *flags])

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
        deadline = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline:
            with contextlib.suppress(requests.ConnectionError):
                if found := self.at(query, time.time()):
                    return found
            time.sleep(0.25)
        raise TimeoutError(f"never true: {query}")
