"""Executes the notebook of docs/guides/python.md with a real Jupyter kernel."""

import json
import os
import re
import signal

import nbformat
import pytest
from nbclient import NotebookClient

import longshore
from tests.harness import BUSYBOX, ROOT, TIMEOUT_S, shell

FOLDER = ROOT / "examples/notebook"


class Client(NotebookClient):
    """Keeps every state of the progress display. The notebook itself keeps only the last one."""

    def __init__(self, notebook, on_progress=lambda text: None, **options):
        resources = {"metadata": {"path": str(FOLDER)}}
        super().__init__(notebook, timeout=TIMEOUT_S, resources=resources, **options)
        self.states, self.on_progress = [], on_progress

    def process_message(self, msg, cell, cell_index):
        if msg["msg_type"] in ("display_data", "update_display_data"):
            self.states.append(msg["content"]["data"]["text/plain"])
            self.on_progress(self.states[-1])
        return super().process_message(msg, cell, cell_index)


@pytest.fixture(autouse=True)
def own_jupyter(tmp_path, monkeypatch):
    for name in ["IPYTHONDIR", "JUPYTER_DATA_DIR", "JUPYTER_RUNTIME_DIR"]:
        monkeypatch.setenv(name, str(tmp_path / name))


def outputs(notebook, code):
    [cell] = [cell for cell in notebook.cells if cell.cell_type == "code" and code in cell.source]
    return cell.outputs


def test_the_notebook_shows_progress_and_a_frame(up):
    shell("scripts/base-image.sh python", ROOT)
    notebook = nbformat.read(FOLDER / "batch.ipynb", 4)
    nbformat.validate(notebook)
    notebook.cells.append(nbformat.v4.new_code_cell("print(results.to_json(orient='index'))"))
    client = Client(notebook)
    client.execute()
    run = longshore.get_run()

    [progress] = outputs(notebook, "longshore.batch(")
    assert progress.data["text/plain"] == f"{run.url}\n6/6 rows, 4 passed, 2 failed, pass rate 66.7%, done"
    assert f'<a href="{run.url}"' in progress.data["text/html"]
    assert 'aria-valuenow="6" aria-valuemax="6"' in progress.data["text/html"]
    counts = [int(found[1]) for state in client.states if (found := re.search(r"(\d)/6 rows", state))]
    assert counts == sorted(counts) and counts[0] < 6

    [table] = outputs(notebook, "run.to_pandas()")
    assert "<table" in table.data["text/html"] and "leap-year" in table.data["text/html"]
    frame = json.loads(notebook.cells[-1].outputs[0].text)
    found = [(task, row["verdict"], row["values.score"]) for task, row in frame.items()]
    assert found == [(it["key"], it["verdict"], it["values"]["score"]) for it in up.results("batch")]
    assert [task for task, row in frame.items() if not row["passed"]] == ["median", "leap-year"]
    assert re.search(r"easy +1\.0.*\nhard +0\.333", outputs(notebook, "groupby")[0].data["text/plain"])
    assert outputs(notebook, "run.log(")[0].text.strip() == "[1, 2] gives 2, not 1.5"
    assert outputs(notebook, "get_run(")[0].data["text/plain"].startswith("0.666")


def test_interrupting_the_kernel_cancels_the_run(up):
    script = "if [ $LONGSHORE_ROW_KEY = 2 ]; then mkfifo /never; cat /never; fi"
    cells = [
        f"import longshore\nlongshore.batch([{{}}] * 3, {script!r}, image={BUSYBOX!r}, parallel=1)",
        "list(longshore.get_run().wait().to_pandas()['verdict'])",
    ]
    notebook = nbformat.v4.new_notebook(cells=[nbformat.v4.new_code_cell(cell) for cell in cells])

    def interrupt(state):
        if state.endswith("1/3 rows, 1 passed, pass rate 100.0%, running") and client.states.count(state) == 1:
            os.kill(client.km.provisioner.pid, signal.SIGINT)

    client = Client(notebook, interrupt, allow_errors=True)
    client.execute()
    progress, error = notebook.cells[0].outputs
    assert progress.data["text/plain"].endswith("cancelled") and error.ename == "KeyboardInterrupt"
    assert notebook.cells[1].outputs[-1].data["text/plain"] == "['passed', 'cancelled', 'cancelled']"


def test_the_guide_shows_the_code_of_the_notebook():
    cells = [cell for cell in nbformat.read(FOLDER / "batch.ipynb", 4).cells if cell.cell_type == "code"]
    assert not any(cell.outputs for cell in cells)
    lines = {line for cell in cells for line in cell.source.splitlines()}
    walkthrough = (ROOT / "docs/guides/python.md").read_text().partition("\n## Pass other rows")[0]
    blocks = re.findall(r"```python\n(.*?)```", walkthrough, re.DOTALL)
    assert blocks and {line for block in blocks for line in block.splitlines()} <= lines
