"""Renders the chart with a real helm."""

import base64
import difflib
import json
import os
import subprocess
from functools import cache
from pathlib import Path

import pytest
import yaml

from tests.harness import ROOT

HERE = Path(__file__).parent
CHART = ROOT / "charts/longshore"
VALUE_SETS = sorted(path.stem for path in (HERE / "values").glob("*.yaml"))
RELEASE = "fleet"


class Refused(Exception):
    """What helm printed when it failed."""


class Rendering:
    def __init__(self, text: str) -> None:
        self.text = text
        self.objects = [found for found in yaml.load_all(text, yaml.CSafeLoader) if found]

    def all(self, *kinds: str) -> list[dict]:
        return [found for found in self.objects if found["kind"] in kinds]

    def one(self, kind: str, name_end: str = "") -> dict:
        [found] = [found for found in self.all(kind) if found["metadata"]["name"].endswith(name_end)]
        return found

    def with_pods(self) -> list[dict]:
        return self.all("StatefulSet", "DaemonSet", "Deployment", "Pod")


def helm(*args: str | Path, values: dict | None = None) -> str:
    command = ["helm", *args, "--values", "-"]
    done = subprocess.run(command, input=json.dumps(values or {}), capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Refused(done.stdout + done.stderr)
    return done.stdout


def render(*layers: dict, chart: Path = CHART, release: str = RELEASE, namespace: str = "default") -> Rendering:
    """Later layers of values replace earlier ones, as with several `--values`."""
    return Rendering(helm("template", release, chart, "--namespace", namespace, values=merged(*layers)))


def merged(*layers: dict) -> dict:
    result = {}
    for layer in layers:
        for key, value in layer.items():
            both_maps = isinstance(value, dict) and isinstance(result.get(key), dict)
            result[key] = merged(result[key], value) if both_maps else value
    return result


def value_set(name: str) -> dict:
    return yaml.safe_load((HERE / "values" / f"{name}.yaml").read_text())


@cache
def rendered(name: str) -> Rendering:
    return render(value_set(name))


def pod_of(workload: dict) -> dict:
    return workload["spec"].get("template", workload)


def container_of(workload: dict) -> dict:
    [container] = pod_of(workload)["spec"]["containers"]
    return container


def texts_of(secret: dict) -> dict[str, str]:
    return {key: base64.b64decode(value).decode() for key, value in secret.get("data", {}).items()}


def named(items: list[dict], name: str) -> dict:
    [item] = [item for item in items if item["name"] == name]
    return item


def selects(selector: dict, workload: dict) -> bool:
    return selector.items() <= pod_of(workload)["metadata"]["labels"].items()


def assert_current(path: Path, text: str) -> None:
    """Compares a generated file, or with RENEW=1 writes it."""
    if os.environ.get("RENEW") == "1":
        path.write_text(text)
    old = path.read_text() if path.exists() else ""
    if old != text:
        diff = "".join(difflib.unified_diff(old.splitlines(True), text.splitlines(True), "committed", "generated"))
        pytest.fail(f"{path.relative_to(ROOT)} differs; `RENEW=1 make test-charts` rewrites it\n{diff}", pytrace=False)
