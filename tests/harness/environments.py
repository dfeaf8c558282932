"""Installs the dependency groups of tests/pyproject.toml, each into a Python environment of its own.

    environments.py GROUP             installs the group for the Python that runs this file, unless it is installed
    environments.py --list GROUP      prints its requirements

`scripts/setup.sh` calls this before a suite starts, because many suites have no network.
"""

import os
import subprocess
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "longshore"
# An environment is made again for another version.
PYTHON = f"Python {sys.version_info.major}.{sys.version_info.minor}"


def environment(group: str) -> Path:
    """The directory of a group's environment, for a client that cannot run in pytest's own. Call it from a test or a
    fixture: the short tier imports all of a suite's files, but installs only what its own tests need."""
    assert is_installed(group), f"the suite's profile in scripts/setup.sh must install the group {group}"
    return CACHE / group


def python_of(group: str) -> Path:
    return environment(group) / "bin/python"


def requirements(group: str) -> list[str]:
    groups = tomllib.loads((ROOT / "tests/pyproject.toml").read_text())["dependency-groups"]
    expanded = ([it] if isinstance(it, str) else requirements(it["include-group"]) for it in groups[group])
    return sorted({requirement for some in expanded for requirement in some})


def is_installed(group: str) -> bool:
    record = CACHE / group / "wanted"
    return record.exists() and record.read_text().splitlines() == [PYTHON, *requirements(group)]


def install(group: str) -> None:
    directory, wanted = CACHE / group, requirements(group)
    print(f"installing {' '.join(wanted)} from PyPI into {directory}", file=sys.stderr)
    subprocess.run([sys.executable, "-m", "venv", "--clear", directory], check=True)
    pip = [str(directory / "bin/pip"), "install", "--quiet", "--disable-pip-version-check", "--no-compile"]
    subprocess.run([*pip, *wanted], check=True)
    (directory / "wanted").write_text("\n".join([PYTHON, *wanted]))


if __name__ == "__main__":
    if sys.argv[1] == "--list":
        print("\n".join(requirements(sys.argv[2])))
    elif not is_installed(sys.argv[1]):
        install(sys.argv[1])
