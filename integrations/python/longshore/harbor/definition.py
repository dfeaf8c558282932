"""Turns a task into the compose project that Harbor's Docker mode would start."""

import functools
import os
from pathlib import Path
from typing import Any

from harbor.environments.base import BaseEnvironment
from harbor.environments.definition import (
    COMPOSE_FILE_NAME,
    require_agent_environment_definition,
    should_use_prebuilt_docker_image,
)

from .. import compose
from ..project import Project

MAIN = "main"
# The variables by which older tasks mount Harbor's log directories.
LOG_DIRECTORIES = {"VERIFIER_LOGS": "/logs/verifier", "AGENT_LOGS": "/logs/agent", "ARTIFACTS": "/logs/artifacts"}


class ComposeDefinition(BaseEnvironment):
    """The part of the provider that reads the task. Harbor offers a task's settings only to subclasses."""

    def _project(self, force_build: bool) -> Project:
        """The task's files override Harbor's image, command and limits, but not its variables and mounts."""
        image = self.task_env_config.docker_image
        is_prebuilt = should_use_prebuilt_docker_image(
            self.environment_dir, docker_image=image, force_build=force_build
        )
        defaults: dict[str, Any] = {"image": image} if is_prebuilt else {"build": {"context": "."}}
        defaults |= {"command": ["sh", "-c", "sleep infinity"], "cpus": self._effective_cpus}
        if self._effective_memory_mb:
            defaults["mem_limit"] = f"{self._effective_memory_mb}m"
        environment = {name: compose.escape(value) for name, value in self._startup_env().items()}
        layers = [
            {"services": {MAIN: defaults}},
            *map(compose.load, self._compose_files),
            {"services": {MAIN: {"environment": environment, "volumes": self._host_mounts}}},
        ]
        document = functools.reduce(compose.merge, layers)
        main = document["services"][MAIN]
        if self._effective_gpus and not compose.lookup(main, "deploy", "resources", "reservations", "devices"):
            main.setdefault("gpus", [{"count": self._effective_gpus}])
        variables = os.environ | self._startup_env() | self._harbor_variables(image if is_prebuilt else None)
        # As in Docker mode, the log directories are mounts, so an agent cannot remove what its reward is written into.
        mounts = main.get("volumes") or []
        taken = {compose.expand(compose.mount_target(mount), variables).rstrip("/") for mount in mounts}
        logs = [path for path in LOG_DIRECTORIES.values() if path in self._mount_targets() and path not in taken]
        main["volumes"] = [*mounts, *(f"./.longshore{path}:{path}" for path in logs)]
        return Project.of(document, self.environment_dir, variables, MAIN)

    def _harbor_variables(self, prebuilt_image: str | None) -> dict[str, str]:
        variables = {
            "CONTEXT_DIR": self.environment_dir.resolve(),
            "MAIN_IMAGE_NAME": f"hb__{self.environment_id}",
            "PREBUILT_IMAGE_NAME": prebuilt_image,
            "CPUS": self._effective_cpus,
            "MEMORY": self._effective_memory_mb and f"{self._effective_memory_mb}M",
        }
        for name, path in LOG_DIRECTORIES.items():
            variables[f"ENV_{name}_PATH"] = path
            # A source that does not exist becomes an empty volume, which the services can share.
            variables[f"HOST_{name}_PATH"] = f"./.longshore{path}"
        return {name: str(value) for name, value in variables.items() if value}

    @property
    def _compose_files(self) -> list[Path]:
        own = self.environment_dir / COMPOSE_FILE_NAME
        return ([own] if own.exists() else []) + self.extra_docker_compose_paths

    @property
    def _uses_compose(self) -> bool:
        return bool(self._compose_files)

    def _validate_definition(self) -> None:
        require_agent_environment_definition(
            self.environment_dir,
            docker_image=self.task_env_config.docker_image,
            extra_docker_compose_paths=self.extra_docker_compose_paths,
        )
