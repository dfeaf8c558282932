"""No row of a data file is lost or changed on its way. The oracles are Python's `csv` and `json`."""

import csv
import hashlib
import json
import math

import pytest

from tests.harness import ADMIN, BUSYBOX, ROOT

CHECKSUM = 'echo "sum=md5:$(busybox md5sum <$LONGSHORE_ROW | busybox cut -c-32)" >>$LONGSHORE_OUTPUT'


def compact(row):
    return json.dumps(row, separators=(",", ":"))


def checksum(row):
    return "md5:" + hashlib.md5(f"{compact(row)}\n".encode()).hexdigest()


def write_csv(path, rows):
    with path.open("w", newline="") as file:
        csv.writer(file).writerows(rows)


@pytest.mark.short
def test_cells_stay_as_they_are(user):
    answers = ["", "a\r\nb", "a\rb", "a\n\nb\n", " a ", "\ufeffa", ""]
    write_csv(user.home / "rows.csv", [[cell] for cell in ["answer", *answers]])
    assert user.read("rows.csv") == [{"answer": answer} for answer in answers]
    assert "line 1 is taken for the header, with the columns `answer`" in user.ok("results")


def test_a_table_without_a_header_keeps_its_first_line(user):
    rows = [["Who wrote Emma?", "Austen"], ["", ""], ["Where is Rome?", "Italy"]]
    write_csv(user.home / "rows.csv", rows)
    assert "the columns would be `Who wrote Emma?`, `Austen`" in user.refusal("rows.csv")
    assert user.read("rows.csv", columns=["q", "a"]) == [{"q": q, "a": a} for q, a in rows]


@pytest.mark.short
def test_numbers_reach_the_command_and_the_exports_as_written(user):
    row = {"x": math.nan, "limits": [math.inf, -math.inf, "NaN"], "long": -(10**30) - 1}
    script = f'{CHECKSUM}; echo "seen=$SEEN" >>$LONGSHORE_OUTPUT'
    user.ok("run", user.file(user.rows([row]) | {"env": {"SEEN": "${{ row.x }} ${{ row.limits }}"}, "run": script}))
    [record] = user.results("s")
    assert record["values"] == {"sum": checksum(row), "seen": f"NaN {compact(row['limits'])}"}
    assert record["fields"] == json.loads(compact(row), parse_constant=str)
    [line] = csv.DictReader(user.ok("results", "--format", "csv").splitlines())
    assert all(line[f"fields.{name}"] == compact(value) for name, value in row.items())


@pytest.mark.short
def test_parquet_is_read(user):
    assert user.read(str(ROOT / "tests/scores/tasks.parquet")) == [
        {"id": "a", "tests": [1, None]},
        {"id": "b", "tests": []},
    ]


def test_an_object_has_an_entry_for_each_task(user):
    predictions = {task: {"instance_id": task, "model_patch": ""} for task in ["flask__flask-1", "sympy__sympy-2"]}
    (user.home / "preds.json").write_text(json.dumps(predictions, indent=4))
    assert user.read("preds.json") == list(predictions.values())
    assert user.column("key") == list(predictions)
    user.ok("batch", "-", "--image", BUSYBOX, "--", "true", stdin=json.dumps(predictions))
    assert user.json("results")[0]["total"] == 2


def test_samples_in_any_order_count_by_their_task(user):
    samples = [{"task": task, "exit": code} for task, code in [("a", 0), ("a#1", 1), ("a", 1), ("a#1", 1), ("a", 1)]]
    step = user.rows(samples, key="task", samples=True) | {"command": ["sh", "-c", "exit ${{ row.exit }}"]}
    assert "`samples: true`" in user.refusal("rows.jsonl", key="task")
    user.run(step)
    assert [it["rate"] for it in user.json("results")[0]["scores"]["pass_at_k"]] == pytest.approx([1 / 6, 1 / 3])
    user.run(step, flags=["--rows", "a"])
    assert user.column("key") == ["a#1", "a#2", "a#3"]


def test_a_directory_of_several_splits_needs_a_pattern(user):
    (user.home / "data").mkdir()
    for name in ["test-1.jsonl", "train-0.jsonl", "test-0.jsonl", "README.md"]:
        (user.home / "data" / name).write_text(compact({"from": name}))
    assert "several splits (`test`, `train`)" in user.refusal("data")
    assert user.read("data/test-*") == [{"from": "test-0.jsonl"}, {"from": "test-1.jsonl"}]


def test_no_shard_and_no_first_line_of_one_is_dropped(user):
    (user.home / "data/license").mkdir(parents=True)
    write_csv(user.home / "data/license/_a.csv", [["word"], ["one"]])
    write_csv(user.home / "data/license/b.csv", [["two"], ["three"]])
    assert "not the header of the first shard" in user.refusal("data/*/*.csv")
    assert [row["word"] for row in user.read("data/*/*.csv", columns=["word"])] == ["one", "two", "three"]
    (user.home / "data/more").symlink_to("license")
    assert "more is a link to a directory" in user.refusal("data/*/*.csv")


def test_equal_samples_do_not_share_a_cached_result(user):
    draw = 'echo "draw=$(cat /proc/sys/kernel/random/uuid)" >>$LONGSHORE_OUTPUT'
    user.run(user.rows([{"task": "a"}] * 3, key="task", samples=True) | {"cache": True, "run": draw})
    assert len({values["draw"] for values in user.column("values")}) == 3


def test_two_files_of_predictions_are_compared_by_their_entries(user):
    runs = []
    for program in ["true", "false"]:
        (user.home / "preds.json").write_text(compact({"t-1": {"program": "true"}, "t-2": {"program": program}}))
        runs.append(user.run({"for_each": "preds.json", "command": ["sh", "-c", "${{ row.program }}"]}).id)
    assert "t-2" in user.call("results", runs[1], "--against", runs[0])[1]


def test_a_row_may_have_64_mib(user):
    row = {"text": "x" * ((64 << 20) - len(compact({"text": ""})))}
    user.ok("run", user.file(user.rows([row]) | {"run": CHECKSUM}))
    [record] = user.results("s")
    assert record["values"]["sum"] == checksum(record["fields"]) == checksum(row)
    user.rows([{"text": row["text"] + "x"}])
    assert "line 1: the row has more than 64 MiB" in user.refusal("rows.jsonl")


def test_large_rows_are_like_small_ones_on_a_fleet(user):
    user.env["LONGSHORE_TOKEN"] = ADMIN
    user.coordinator("--strict-workers").worker(ADMIN, "--slots", "1")
    # The large rows differ only in a field that is left out of both templates and results.
    rows = [{"meta": {"text": text, "tests": [math.inf]}} for text in ["a" * (2 << 20), "b", "c" * (2 << 20)]]
    env = {"FIRST": "${{ row.meta.tests[0] | default('none') }}"}
    step = {"user": "1234", "env": env, "cache": True, "run": f"{CHECKSUM}; test $FIRST = Infinity"}
    child = {"name": "child", "from": "s", "run": f"{CHECKSUM}; false"}
    user.ok("submit", "--watch", user.file(user.rows(rows) | step, child))
    user.ok("retry", "last", "--only", "failed", "--watch")
    for name in ["s", "child"]:
        assert [record["values"]["sum"] for record in user.results(name)] == [checksum(row) for row in rows]
    seen = user.ok("debug", "last", "child", "--row", "3", "--", "sh", "-c", "busybox md5sum $LONGSHORE_ROW")
    assert checksum(rows[2]).removeprefix("md5:") in seen
