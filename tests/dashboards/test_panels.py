"""The dashboards show what happened to the fleet."""

import math
import os
import re
from pathlib import Path

import pytest

from .dashboards import answer, legend, panels, read
from .draw import draw
from .generate import NAMES

PICTURE_BYTES_MAX = 250_000

PANELS = [
    pytest.param(read(name), panel, id=f"{name}: {panel['title']}") for name in NAMES for panel in panels(read(name))
]

# The scenario does not reliably raise these panels above zero. Every other panel must show a non-zero value.
MAY_STAY_AT_ZERO = {
    "Runs that the fleet failed",
    "Queued jobs",
    "Longest wait for a runner",
    "Jobs that end per minute",
    "Sandboxes",
    "Images pulled per minute",
    "Sandboxes that end per minute",
    "Snapshots moved between hosts",
    "Stale messages per minute",
    "Backlog",
    "Messages that wait for the leader",
    "Connections for reading in use",
}


def whole(played) -> tuple[int, int]:
    return played.episodes["healthy"].start, played.episodes["faulty hosts"].end


def numbers(series: dict) -> list[float]:
    """A quantile without observations is NaN, which Grafana does not draw."""
    return [float(value) for _, value in series["values"] if math.isfinite(float(value))]


@pytest.mark.parametrize(("dashboard", "panel"), PANELS)
def test_every_query_returns_data(played, dashboard, panel):
    shown = []
    for target in panel["targets"]:
        found = answer(played.prometheus, dashboard, target["expr"], *whole(played))
        values = [number for series in found for number in numbers(series)]
        assert values, target["expr"]
        assert len({legend(target, series) for series in found}) == len(found), "two series have the same name"
        shown += values
    assert any(shown) or panel["title"] in MAY_STAY_AT_ZERO


@pytest.mark.parametrize("name", NAMES)
def test_a_variable_offers_values_and_selects_by_them(played, name):
    dashboard, (start, end) = read(name), whole(played)
    targets = [target for panel in panels(dashboard) for target in panel["targets"]]
    for variable in dashboard["templating"]["list"][1:]:
        series, label = re.fullmatch(r"label_values\((\w+), (\w+)\)", variable["query"]).groups()
        offered = played.prometheus.ask(f"label/{label}/values", start=start, end=end, **{"match[]": series})
        chosen = {variable["name"]: next(value for value in offered if re.match("build|rabbitmq", value))}
        queries = [target["expr"] for target in targets if f"${variable['name']}" in target["expr"]]
        assert queries
        for query in queries:
            found = answer(played.prometheus, dashboard, query, start, end, **chosen)
            assert found, query
            assert {series["metric"].get(label) for series in found} <= {None, *chosen.values()}, query


def test_the_first_panel_names_the_pool_that_waits(played):
    dashboard, (_, end) = read("fleet"), whole(played)
    first = panels(dashboard)[0]
    red = first["fieldConfig"]["defaults"]["thresholds"]["steps"][-1]["value"]
    found = answer(played.prometheus, dashboard, first["targets"][0]["expr"], end - 5, end)
    assert [series["metric"]["pool"] for series in found if max(numbers(series)) >= red] == ["test"]


@pytest.mark.parametrize("name", NAMES)
def test_a_dashboard_can_be_drawn(played, name, tmp_path):
    picture = Path(os.environ.get("SCREENSHOTS") or tmp_path, f"{name}.png")
    draw(played.prometheus, read(name), *whole(played), picture)
    assert picture.stat().st_size < PICTURE_BYTES_MAX
