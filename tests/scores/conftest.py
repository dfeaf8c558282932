"""Fixtures that act as a user who evaluates a data set. `scripts/test-scores.sh` sets the variables."""

import json

import pytest
from harness import Longshore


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
