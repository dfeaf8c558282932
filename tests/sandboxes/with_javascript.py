"""E2B's SDK for JavaScript. `make test-harnesses` runs it."""

import subprocess
from pathlib import Path


def test_the_javascript_sdk(fleet):
    subprocess.run(["node", "--test", Path(__file__).with_suffix(".cjs")], check=True)
