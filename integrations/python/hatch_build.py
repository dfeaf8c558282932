"""Puts the program at `LONGSHORE_PROGRAM` into the wheel, as the command `longshore`. See scripts/package.sh."""

import os
import platform
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class WithProgram(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if program := os.environ.get("LONGSHORE_PROGRAM"):
            # auditwheel replaces this tag by that of the oldest Linux that runs the program.
            build_data["tag"] = f"py3-none-linux_{platform.machine()}"
            build_data["pure_python"] = False
            build_data["shared_scripts"] = {program: "longshore"}
