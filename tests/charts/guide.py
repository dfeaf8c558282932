"""Reads what docs/guides/kubernetes.md tells users to write and to type."""

import re
import shlex

import yaml

from tests.harness import ROOT

from .chart import Rendering, render

TEXT = (ROOT / "docs/guides/kubernetes.md").read_text()

# The first block is a whole values.yaml. Each further one adds to it.
VALUES = [yaml.safe_load(block) for block in re.findall(r"```yaml\n(.*?)```", TEXT, re.DOTALL)]


def blocks(heading: str) -> list[tuple[str, str]]:
    """The code blocks of a section, each with its language."""
    section = TEXT.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"```(\w+)\n(.*?)```", section, re.DOTALL)


def typed(text: str) -> list[str]:
    return re.findall(r"^\$ (.*)", text.replace("\\\n", ""), re.MULTILINE)


def commands(start: str) -> list[list[str]]:
    return [shlex.split(line, comments=True) for line in typed(TEXT) if line.startswith(start)]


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
