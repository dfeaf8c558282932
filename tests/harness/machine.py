"""The paths and names that all tests share, and what they ask of this machine."""

import os
import random
import subprocess
from collections.abc import Sequence

from .environments import CACHE, ROOT

__all__ = ["CACHE", "ROOT"]


TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
BINARY = os.environ.get("LONGSHORE_TEST_BINARY") or str(TARGET / "debug/longshore")
BUSYBOX = "longshore-test/busybox:latest"
ADMIN = "admin-token"
# Root must leave no bytecode in the user's cache.
_SUDO = ["sudo", "--preserve-env", "env", "PYTHONPYCACHEPREFIX=", "PYTHONDONTWRITEBYTECODE=1"]
AS_ROOT = [] if os.geteuid() == 0 else _SUDO
# pytest prints the seed at its start, and again after a failure.
SEED = int(os.environ.get("SEED") or random.randrange(1 << 32))
# Multiplies the number of cases that the slow random tests draw.
SCALE = int(os.environ.get("SCALE") or 1)


def some[T](cases: Sequence[T], count: int, purpose: object = "") -> list[T]:
    """Draws `count` slow cases for each unit of `SCALE`, in their order. Each `purpose` has a draw of its own."""
    drawn = random.Random(f"{SEED} {purpose}").sample(range(len(cases)), min(count * SCALE, len(cases)))
    return [cases[index] for index in sorted(drawn)]


def as_root(*command: object, stdin: str = "") -> str:
    return subprocess.check_output([*AS_ROOT, *map(str, command)], input=stdin, text=True)


def free_port() -> int:
    """Reserves a port through the scripts' allocator, which the other suites on this machine also use."""
    return int(subprocess.check_output(["bash", "-c", ". scripts/lib/common.sh; free_port"], cwd=ROOT))
