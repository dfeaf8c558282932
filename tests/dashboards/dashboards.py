"""Reads the chart's dashboards, and asks Prometheus their queries as Grafana would."""

import json
import re

from .generate import DASHBOARDS
from .prometheus import Prometheus

# Grafana's rate interval is four scrape intervals. RabbitMQ has the longest scrape interval here.
RATE_INTERVAL = "12s"


def read(name: str) -> dict:
    return json.loads((DASHBOARDS / f"{name}.json").read_text())


def panels(dashboard: dict) -> list[dict]:
    return [panel for panel in dashboard["panels"] if panel["type"] != "row"]


def answer(prometheus: Prometheus, dashboard: dict, query: str, start: int, end: int, **chosen: str) -> list[dict]:
    """The series of a query. A variable that is not `chosen` is at "All"."""
    values = {each["name"]: each["allValue"] for each in dashboard["templating"]["list"] if "allValue" in each}
    values |= {"__rate_interval": RATE_INTERVAL, "__range": f"{end - start}s"} | chosen
    return prometheus.between(re.sub(r"\$(\w+)", lambda name: values[name[1]], query), start, end)


def legend(target: dict, series: dict) -> str:
    return re.sub(r"\{\{(\w+)\}\}", lambda label: series["metric"][label[1]], target["legendFormat"])
