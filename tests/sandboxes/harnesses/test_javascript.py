"""Tests E2B's JavaScript SDK."""

import os
import subprocess
from pathlib import Path

from tests.harness import CACHE


def test_the_javascript_sdk(fleet):
    env = os.environ | {"NODE_PATH": str(CACHE / "sandboxes-javascript/node_modules")}
    subprocess.run(["node", "--test", Path(__file__).with_suffix(".cjs")], env=env, check=True)
