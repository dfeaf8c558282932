"""Reads what docs/guides/kubernetes.md tells users to write and to type."""

import re
import shlex

import yaml

from tests.harness import ROOT

from .chart import Rendering, render

TEXT = (ROOT / "docs/guides/kubernetes.md").read_text()

# The first block is a whole values.yaml. Each further one adds to it.
VALUES = [yaml.safe_load(block) for block in re.findall(r"```yaml\n(.*?)```", TEXT, re.DOTALL)]


def commands(start: str) -> list[list[str]]:
    lines = re.findall(r"^\$ (.*)", TEXT.replace("\\\n", ""), re.MULTILINE)
    return [shlex.split(line, comments=True) for line in lines if line.startswith(start)]


def secret_keys() -> dict[str, set[str]]:
    """The Kubernetes Secrets that the guide tells users to create, with their keys."""
    secrets = {}
    for _kubectl, _create, _secret, kind, name, *flags in commands("kubectl create secret"):
        literals = {flag.split("=")[1] for flag in flags if flag.startswith("--from-literal=")}
        secrets[name] = {".dockerconfigjson"} if kind == "docker-registry" else literals
    return secrets


def install(*layers: dict) -> Rendering:
    [[_helm, _install, release, chart, *_]] = commands("helm install")
    [[*_, namespace]] = commands("kubectl create namespace")
    return render(*layers, chart=ROOT / chart, release=release, namespace=namespace)
