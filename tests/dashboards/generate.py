"""Writes the chart's dashboards from `panels/`: `python3 tests/dashboards/generate.py`, with PyYAML.

A file there has `title`, `about`, `variables` (name: series and label) and `rows`: each a heading with lines of panels.
The panels of a line share its width. A panel has:

    title, about   its name, and one sentence
    type           timeseries (the default), stat or heatmap
    unit           one of Grafana's
    queries        legend: query
    warn, alarm    orange and red from this value on
    alarm_below    red below this value
    stacked, max   of a timeseries
    colors         legend: color, where a color has a meaning

Queries may use the short forms of `expand`.
"""

import json
import re
from pathlib import Path

import yaml

SOURCES = Path(__file__).resolve().with_name("panels")
DASHBOARDS = SOURCES.parents[2] / "charts/longshore/files/dashboards"

DATASOURCE = {"type": "prometheus", "uid": "${datasource}"}
COLUMNS = 24  # Grafana's grid
HEIGHTS = {"stat": 4, "timeseries": 8, "heatmap": 8}


def expand(query: str) -> str:
    """`p95(HISTOGRAM) by (LABEL)` is a quantile, `mean(HISTOGRAM)` the mean if there are observations, `[$r]` Grafana's
    interval, and `max(leader(GAUGE))` the leader's value.

    A standby may hold old values. `max` is safer than `sum`: a leader that was frozen claims to lead for a moment.
    """

    def quantile(match: re.Match) -> str:
        percent, name, selector, label = match.groups("")
        labels = ", ".join(filter(None, ["le", label]))
        return f"histogram_quantile({int(percent) / 100}, sum by ({labels}) (rate({name}_bucket{selector}[$r])))"

    query = re.sub(r"\bp(\d\d)\((\w+)(\{.*?\})?\)(?: by \((\w+)\))?", quantile, query)
    query = re.sub(r"\bmean\((\w+)\)", r"sum(rate(\1_sum[$r])) / (sum(rate(\1_count[$r])) > 0)", query)
    query = re.sub(r"\(leader\((.*?)\)\)", r"(\1 and on (instance) longshore_leader == 1)", query)
    return query.replace("[$r]", "[$__rate_interval]")


def thresholds(source: dict) -> list[dict]:
    if "alarm_below" in source:
        return [{"color": "red", "value": None}, {"color": "green", "value": source["alarm_below"]}]
    colors = {"warn": "orange", "alarm": "red"}
    steps = [{"color": color, "value": source[key]} for key, color in colors.items() if key in source]
    return [{"color": "green" if steps else "text", "value": None}, *steps]


def fixed_color(legend: str, color: str) -> dict:
    properties = [{"id": "color", "value": {"mode": "fixed", "fixedColor": color}}]
    return {"matcher": {"id": "byName", "options": legend}, "properties": properties}


def panel(source: dict) -> dict:
    kind, steps = source.get("type", "timeseries"), thresholds(source)
    defaults = {"unit": source["unit"], "thresholds": {"mode": "absolute", "steps": steps}}
    target = {"datasource": DATASOURCE}
    if kind == "stat":
        # Use an instant query, because the last value of a range could be that of a leader that is long gone.
        target |= {"instant": True, "range": False}
        defaults["color"] = {"mode": "thresholds"}
        options = {"reduceOptions": {"calcs": ["lastNotNull"]}, "colorMode": "value", "graphMode": "none"}
        options["textMode"] = "value_and_name" if "{{" in "".join(source["queries"]) else "value"
    elif kind == "heatmap":
        target["format"] = "heatmap"
        defaults = {}
        options = {"calculate": False, "yAxis": {"unit": source["unit"]}, "cellGap": 1, "filterValues": {"le": 1e-9}}
        options["color"] = {"mode": "scheme", "scheme": "Blues", "steps": 64}
    else:
        defaults |= {"min": 0, "color": {"mode": "palette-classic"}}
        if "max" in source:
            defaults["max"] = source["max"]
        defaults["custom"] = {
            "fillOpacity": 40 if source.get("stacked") else 0,
            "stacking": {"mode": "normal" if source.get("stacked") else "none"},
            "thresholdsStyle": {"mode": "dashed" if len(steps) > 1 else "off"},
        }
        options = {"legend": {"displayMode": "list", "placement": "bottom"}}
        options["tooltip"] = {"mode": "multi", "sort": "desc"}
    return {
        "type": kind,
        "title": source["title"],
        "description": source["about"],
        "datasource": DATASOURCE,
        "targets": [
            {"refId": chr(ord("A") + index), "expr": expand(query), "legendFormat": legend} | target
            for index, (legend, query) in enumerate(source["queries"].items())
        ],
        "fieldConfig": {
            "defaults": defaults,
            "overrides": [fixed_color(*each) for each in source.get("colors", {}).items()],
        },
        "options": options,
    }


def layout(rows: dict[str, list[list[dict]]]) -> list[dict]:
    panels, y = [], 0
    for heading, lines in rows.items():
        position = {"x": 0, "y": y, "w": COLUMNS, "h": 1}
        panels.append({"type": "row", "title": heading, "collapsed": False, "panels": [], "gridPos": position})
        y += 1
        for sources in lines:
            line = [panel(source) for source in sources]
            width, height = COLUMNS // len(line), max(HEIGHTS[each["type"]] for each in line)
            for index, each in enumerate(line):
                panels.append(each | {"gridPos": {"x": index * width, "y": y, "w": width, "h": height}})
            y += height
    return [{"id": number} | each for number, each in enumerate(panels, 1)]


def variable(name: str, source: dict) -> dict:
    return {
        "name": name,
        "label": name.capitalize(),
        "type": "query",
        "datasource": DATASOURCE,
        "query": f"label_values({source['series']}, {source['label']})",
        "refresh": 2,  # when the time range changes
        "sort": 1,
        "multi": True,
        "includeAll": True,
        "allValue": ".*",
        "current": {"text": "All", "value": "$__all"},
    }


def dashboard(name: str) -> str:
    source = yaml.safe_load((SOURCES / f"{name}.yaml").read_text())
    datasource = {"name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus"}
    model = {
        "uid": f"longshore-{name}",
        "title": source["title"],
        "description": source["about"],
        "tags": ["longshore"],
        "schemaVersion": 39,
        "refresh": "30s",
        "time": {"from": "now-1h", "to": "now"},
        "timezone": "browser",
        "graphTooltip": 1,  # one crosshair for all panels
        "links": [{"type": "dashboards", "title": "Longshore", "tags": ["longshore"], "keepTime": True}],
        "templating": {"list": [datasource, *(variable(*each) for each in source["variables"].items())]},
        "panels": layout(source["rows"]),
    }
    return json.dumps(model, indent=2) + "\n"


NAMES = sorted(path.stem for path in SOURCES.glob("*.yaml"))

if __name__ == "__main__":
    for name in NAMES:
        (DASHBOARDS / f"{name}.json").write_text(dashboard(name))
