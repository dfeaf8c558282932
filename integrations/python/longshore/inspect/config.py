"""Turns a sample's sandbox configuration into the compose project that Inspect's Docker provider would start."""

import os
from collections.abc import Mapping
from pathlib import Path

from inspect_ai.util import ComposeConfig, is_dockerfile
from pydantic import BaseModel

from .. import compose
from ..project import Project
from ..sandbox import Network, SandboxSpec


class LongshoreConfig(BaseModel, frozen=True):
    """For a task without a Dockerfile or a compose file."""

    template: str = "base"
    """A template, an image, or `run:RUN/STEP`."""
    internet: bool = False


def sandbox_spec(task_name: str, config: BaseModel | str | None, metadata: Mapping[str, object]) -> SandboxSpec:
    config = config or LongshoreConfig()
    if isinstance(config, LongshoreConfig):
        return SandboxSpec(config.template, Network(config.internet), {"task": task_name})
    if isinstance(config, ComposeConfig):
        directory = Path.cwd()
        document = config.model_dump(mode="json", by_alias=True, exclude_none=True)
    elif isinstance(config, str):
        path = Path(config).resolve()
        directory = path.parent
        document = _compose_for(path) if is_dockerfile(path.name) else compose.load(path)
    else:
        raise ValueError(f"the sandbox `longshore` takes no {type(config).__name__}")
    variables = {f"SAMPLE_METADATA_{name.replace(' ', '_').upper()}": str(value) for name, value in metadata.items()}
    project = Project.of(document, directory, os.environ | variables)
    # The compose file takes the internet away from a service, by `network_mode: none` or by internal networks.
    return SandboxSpec(project, Network(internet=True), {"task": task_name})


def _compose_for(dockerfile: Path) -> compose.Document:
    build = {"dockerfile": compose.escape(dockerfile.name)}
    return {"services": {"default": {"build": build, "command": "tail -f /dev/null", "network_mode": "none"}}}
