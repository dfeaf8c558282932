"""Tests E2B's JavaScript SDK. `make test-harnesses` runs this file."""

import subprocess
from pathlib import Path


def test_the_javascript_sdk(fleet):
    subprocess.run(["node", "--test", Path(__file__).with_suffix(".cjs")], check=True)
