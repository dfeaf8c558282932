"""What a task says about its sandbox, as a template and settings."""

import hashlib
import os
import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml
from e2b import Template
from inspect_ai.util import ComposeConfig, is_dockerfile
from pydantic import BaseModel

# These say how Docker keeps an idle container alive, or ends it. A sandbox needs none of that.
NEEDLESS_KEYS = {"init", "stop_grace_period", "tty", "stdin_open"}
KEYS = {"image", "build", "command", "environment", "working_dir", "user", "network_mode", "mem_limit", "cpus"}
IDLE_COMMANDS = {"", "tail -f /dev/null", "sleep infinity"}
MEBIBYTES = {"": 2**-20, "k": 2**-10, "m": 1, "g": 2**10}


class LongshoreConfig(BaseModel, frozen=True):
    """For a task without a Dockerfile or a compose file."""

    template: str = "base"
    """A template, an image, or `run:RUN/STEP`."""
    internet: bool = False


@dataclass(frozen=True)
class Source:
    """What a sandbox starts from."""

    template: str = "base"
    dockerfile: Path | None = None
    context: Path | None = None
    memory_mib: int | None = None
    cpus: int | None = None

    def build(self) -> str:
        """Returns the name of a template, and blocks while that is built."""
        if self == Source(self.template):
            return self.template
        text = self.dockerfile.read_text("utf-8-sig") if self.dockerfile else f"FROM {self.template}\n"
        steps = Template(file_context_path=self.context or ".").from_dockerfile(text)
        # The SDK's defaults are not Docker's.
        if not re.search(r"(?im)^\s*USER\s", text):
            steps = steps.set_user("root")
        if not re.search(r"(?im)^\s*WORKDIR\s", text):
            steps = steps.set_workdir("/")
        name = "inspect-" + hashlib.sha256(f"{self}{text}".encode()).hexdigest()[:16]
        Template.build(steps, name, memory_mb=self.memory_mib or 1024, cpu_count=self.cpus or 2)
        return name


@dataclass(frozen=True)
class Setup:
    source: Source
    internet: bool = False
    env: dict[str, str] = field(default_factory=dict)
    user: str | None = None
    workdir: str | None = None


def read(config: BaseModel | str | None, metadata: dict[str, str]) -> Setup:
    config = config or LongshoreConfig()
    if isinstance(config, LongshoreConfig):
        return Setup(Source(config.template), config.internet)
    if isinstance(config, ComposeConfig):
        return of_compose(config.model_dump(exclude_none=True, by_alias=True), Path.cwd())
    if not isinstance(config, str):
        raise ValueError(f"the sandbox `longshore` takes no {type(config).__name__}")
    path = Path(config).resolve()
    if is_dockerfile(config):
        return Setup(Source(dockerfile=path, context=path.parent))
    variables = os.environ | {f"SAMPLE_METADATA_{name.upper()}": str(value) for name, value in metadata.items()}
    return of_compose(substituted(yaml.safe_load(path.read_bytes()), variables), path.parent)


def substituted(value: Any, variables: dict[str, str]) -> Any:
    """After the file is parsed, so that a sample's text stays text."""

    def replace(found: re.Match[str]) -> str:
        name, default = found["name"] or found["bare"], found["default"]
        if name is None:
            return "$"
        if name not in variables and default is None:
            raise ValueError(f"the compose file uses ${name}, which is not set")
        return variables.get(name) or default or ""

    if isinstance(value, dict):
        return {key: substituted(item, variables) for key, item in value.items()}
    if isinstance(value, list):
        return [substituted(item, variables) for item in value]
    pattern = r"\$(?:\$|(?P<bare>\w+)|\{(?P<name>\w+)(?::?-(?P<default>[^}]*))?\})"
    return re.sub(pattern, replace, value) if isinstance(value, str) else value


def of_compose(compose: Any, folder: Path) -> Setup:
    services = compose.get("services") or {} if isinstance(compose, dict) else {}
    if len(services) != 1:
        raise ValueError(f"the sandbox `longshore` takes a compose file with one service, and this has {len(services)}")
    [service] = services.values()
    refuse_what_is_lacking(service)
    build = service.get("build")
    build = {"context": build} if isinstance(build, str) else build
    context = folder / build.get("context", ".") if build else None
    source = Source(
        template=service.get("image", "base"),
        dockerfile=context / build.get("dockerfile", "Dockerfile") if context else None,
        context=context,
        memory_mib=mebibytes(str(service["mem_limit"])) if "mem_limit" in service else None,
        cpus=-int(-float(service["cpus"]) // 1) if "cpus" in service else None,
    )
    user = str(service["user"]) if "user" in service else None
    env = variables_of(service.get("environment", {}))
    return Setup(source, service.get("network_mode") != "none", env, user, service.get("working_dir"))


def refuse_what_is_lacking(service: dict[str, Any]) -> None:
    lacking = [key for key in service if key not in KEYS | NEEDLESS_KEYS and not key.startswith("x-")]
    if isinstance(service.get("build"), dict):
        lacking += [f"build.{key}" for key in service["build"] if key not in ("context", "dockerfile")]
    if service.get("network_mode", "bridge") not in ("none", "bridge"):
        lacking.append(f"network_mode: {service['network_mode']}")
    command = service.get("command", "")
    if (command if isinstance(command, str) else " ".join(command)) not in IDLE_COMMANDS:
        lacking.append("a command that does more than wait")
    if lacking:
        raise ValueError(f"the sandbox `longshore` cannot serve this of a compose file: {', '.join(lacking)}")


def variables_of(environment: dict[str, Any] | list[str]) -> dict[str, str]:
    """A name without a value has that of this process."""
    if isinstance(environment, list):
        pairs = (entry.partition("=") for entry in environment)
        environment = {name: value if has_value else None for name, has_value, value in pairs}
    given = {name: os.environ.get(name) if value is None else value for name, value in environment.items()}
    return {name: str(value) for name, value in given.items() if value is not None}


def mebibytes(size: str) -> int:
    found = re.fullmatch(r"([\d.]+)\s*([kmg]?)b?", size.lower())
    if not found:
        raise ValueError(f"mem_limit: {size} is no size")
    return round(float(found[1]) * MEBIBYTES[found[2]])
