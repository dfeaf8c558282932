"""The earlier releases."""

import subprocess
from pathlib import Path

from .machine import ROOT

COMMITS = dict(line.split() for line in (ROOT / "tests/released/commits").read_text().splitlines())


def chart_of(release: str, home: Path) -> Path:
    """Unpacks a release's Helm chart below `home`, and returns the chart's directory."""
    commit = COMMITS[release]
    archive = subprocess.run(["git", "archive", commit, "charts"], cwd=ROOT, capture_output=True, check=False)
    assert archive.returncode == 0, f"needs commit {commit}: fetch the whole history first"
    subprocess.run(["tar", "--extract", "--directory", home], input=archive.stdout, check=True)
    return home / "charts/longshore"
