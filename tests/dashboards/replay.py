"""Replays the metrics recorded during one fault (an episode) against the alert rules, with `promtool test rules`. Time
is stretched, but the values are unchanged."""

import json
import subprocess
from pathlib import Path

import yaml

from tests.harness import ROOT

from .prometheus import Prometheus
from .scenario import Episode

RULES_FILE = ROOT / "charts/longshore/files/alerts.yaml"
RULES = {rule["alert"]: rule for group in yaml.safe_load(RULES_FILE.read_text())["groups"] for rule in group["rules"]}

# On a busy machine a scrape may time out. In the slowed-down replay that gap would last minutes, so the last value is
# held for this long.
HOLD = "15s"


def selector(labels: dict[str, str]) -> str:
    return "{" + ", ".join(f"{name}={json.dumps(value)}" for name, value in labels.items()) + "}"


def recorded(prometheus: Prometheus, episode: Episode) -> list[dict]:
    """The series that the rules name, with one value a second."""
    rules = " ".join(rule["expr"] for rule in RULES.values())
    names = [
        name for name in prometheus.ask("label/__name__/values") if name.startswith("longshore_") and name in rules
    ]
    inputs = []
    for name in names:
        for series in prometheus.between(f"last_over_time({name}[{HOLD}])", episode.start, episode.end):
            samples = dict(series["values"])
            values = [samples.get(second, "stale") for second in range(episode.start, episode.end + 1)]
            inputs.append({"series": selector(series["metric"]), "values": " ".join(values)})
    return inputs


def assert_fires(
    prometheus: Prometheus, episode: Episode, alerts: list[dict[str, str]], ignored: str, directory: Path
) -> None:
    """Checks that exactly these alerts fire during the episode, not counting the `ignored` one."""
    firing = f'ALERTS{{alertstate="firing", alertname!="{ignored}"}}'
    interval, length = f"{episode.stretch}s", f"{(episode.end - episode.start) * episode.stretch}s"
    fired = {
        "expr": f"max without (alertstate, job, severity) (max_over_time({firing}[{length}]))",
        "eval_time": length,
        "exp_samples": [{"labels": selector(labels), "value": 1} for labels in alerts],
    }
    test = {"interval": interval, "input_series": recorded(prometheus, episode), "promql_expr_test": [fired]}
    file = directory / "episode.yaml"
    file.write_text(yaml.safe_dump({"rule_files": [str(RULES_FILE)], "evaluation_interval": interval, "tests": [test]}))
    promtool("test", "rules", file)


def promtool(*args: str | Path) -> None:
    done = subprocess.run(["promtool", *args], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
