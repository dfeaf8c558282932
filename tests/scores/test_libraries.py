"""For files written by pandas, pyarrow, `datasets` and `human-eval`, Longshore must get the same rows and scores as
those libraries do."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.harness import ADMIN, AS_ROOT, SEED

FILES = [f"{name}.parquet" for name in ["snappy", "zstd", "gzip", "brotli", "lz4", "none", "batches", "spark", "frame"]]
FILES += ["indexed.parquet", "partitions", "frame.json", "shuffled.json", "frame.csv", "answers.csv", "shards", "lines"]


@pytest.fixture(scope="module")
def written(tmp_path_factory):
    folder = tmp_path_factory.mktemp("data")
    offline = [*AS_ROOT, "unshare", "--net", f"--setuid={os.getuid()}", "env", "HF_HUB_OFFLINE=1"]
    offline += ["HF_HUB_DISABLE_TELEMETRY=1", f"HF_HOME={tmp_path_factory.mktemp('hub')}"]
    script = [sys.executable, Path(__file__).with_name("libraries.py"), str(SEED)]
    return folder, json.loads(subprocess.check_output([*offline, *script], cwd=folder))


@pytest.fixture
def expected(user, written):
    """Puts the data files into the user's directory `data`."""
    folder, read_back = written
    shutil.copytree(folder, user.home / "data")
    return read_back


@pytest.mark.parametrize("name", FILES)
def test_a_file_has_the_rows_that_its_library_reads_back(user, expected, name):
    assert user.read(f"data/{name}") == expected["files"][name]


def test_pass_at_k_over_samples_is_that_of_human_eval(user, expected):
    rows = {"file": "data/samples.jsonl", "key": "task_id", "samples": True, "min_passed": "0%"}
    user.ok("run", user.file({"for_each": rows, "command": ["sh", "-c", "${{ row.completion }}"]}))
    estimates = user.json("results")[0]["scores"]["pass_at_k"]
    assert {str(it["k"]): it["rate"] for it in estimates} == pytest.approx(expected["pass_at_k"])
    assert "tasks have 3 to 6 samples" in user.ok("results")


def test_shards_arrive_by_a_submit_an_output_and_an_archive(user, expected):
    rows = expected["files"]["shards"]
    user.env["LONGSHORE_TOKEN"] = ADMIN
    user.coordinator().worker(ADMIN)
    assert user.read("data/shards/test-*.parquet") == rows
    fetch = {"name": "fetch", "sources": [{"path": "data", "target": "/data"}], "outputs": ["/data"], "run": "true"}
    user.run(fetch, {"for_each": {"step": "fetch", "file": "data/shards"}, "run": "true"})
    assert user.column("fields") == rows
    tar = subprocess.check_output(["tar", "-c", "data"], cwd=user.home)
    archive = user.api("POST", "/v1/blobs/archives", ADMIN, data=tar).json()
    pipeline = (user.home / user.file({"for_each": "data/shards", "run": "true"})).read_text()
    assert user.api("POST", "/v1/pipelines", ADMIN, params=archive, data=pipeline).status_code == 201
    user.ok("watch", "last")
    assert user.column("fields") == rows


def test_a_damaged_parquet_file_is_refused_with_a_message(user, expected):
    whole = (user.home / "data/zstd.parquet").read_bytes()
    for damaged in [whole[:-1], whole[: len(whole) // 2], whole[:5] + bytes(999) + whole[1004:]]:
        (user.home / "rows.parquet").write_bytes(damaged)
        assert "rows.parquet: it cannot be read as Parquet" in user.refusal("rows.parquet")
