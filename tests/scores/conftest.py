"""Fixtures that act as a user who evaluates a data set."""

import json
import os
import sys

import pytest

from tests.harness import ROOT, Longshore

PACKAGE = ROOT / "integrations/python"
sys.path.insert(0, str(PACKAGE))
os.environ |= {"HF_HUB_OFFLINE": "1", "HF_HUB_DISABLE_TELEMETRY": "1"}


class Evaluator(Longshore):
    def rows(self, rows, **keys):
        """Writes a data file, and returns the keys of a step that runs for each of its rows."""
        (self.home / "rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
        return {"for_each": {"file": "rows.jsonl", "min_passed": "0%"} | keys}

    def read(self, file, **keys):
        """Returns the rows that Longshore reads from a data file, by exporting the results of a skipped step."""
        step = {"for_each": {"file": file} | keys, "when": "${{ false }}", "run": "true"}
        self.ok(*(["submit", "--watch"] if self.url else ["run"]), self.file(step))
        return self.column("fields")

    def refusal(self, file, **keys):
        return self.refused("run", self.file({"for_each": {"file": file} | keys, "run": "true"}))

    def column(self, name):
        return [record[name] for record in self.results("s")]


@pytest.fixture
def user(tmp_path):
    own = Evaluator(tmp_path)
    yield own
    own.stop()


@pytest.fixture(scope="session")
def running_up(tmp_path_factory):
    own = Evaluator(tmp_path_factory.mktemp("up"))
    own.up("--slots", 2, "--failed-for", 0)
    yield own
    own.stop()


@pytest.fixture
def up(running_up, tmp_path, monkeypatch):
    """A `longshore up` that the Python package finds by itself, in this process and in its children."""
    monkeypatch.delenv("LONGSHORE_COORDINATOR", raising=False)
    monkeypatch.delenv("LONGSHORE_TOKEN", raising=False)
    monkeypatch.setenv("LONGSHORE_STATE", running_up.env["LONGSHORE_STATE"])
    monkeypatch.setenv("PYTHONPATH", str(PACKAGE))
    monkeypatch.chdir(tmp_path)
    return running_up
