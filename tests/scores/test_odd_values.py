"""One odd value never stops a batch, and the Python package takes what trainers pass. These tests need no pandas."""

import array
import collections
import csv
import datetime
import gzip
import io
import json
from fractions import Fraction
from pathlib import Path
from xml.etree import ElementTree

import pytest

import longshore
from tests.harness import BUSYBOX

from .odd_values import odd_rows

COPY_ROW = {"command": 'cp "$LONGSHORE_ROW" /row', "outputs": ["/row"], "image": BUSYBOX}


def fields(run):
    return [record["fields"] for record in run.records()]


@pytest.mark.short
def test_generated_values_reach_the_command_and_come_back(up):
    rows = odd_rows(20)
    run = longshore.batch(rows, **COPY_ROW)
    assert repr([json.loads(run.file(record["key"], "row")) for record in run.records()]) == repr(rows)
    assert repr(fields(run)) == repr(rows)


@pytest.mark.short
def test_generated_values_in_a_file_stop_neither_the_command_line_nor_an_export(up):
    rows = [*odd_rows(20), {"text": "\ud83d" + "x" * (2 << 20), "\udc00": 1}]
    up.rows(rows)
    up.ok("batch", "rows.jsonl", "--image", BUSYBOX, "--by", "text", "--", "sh", "-c", 'cat "$LONGSHORE_ROW" | md5sum')
    run = longshore.get_run(up.json("show", "last")[0]["run"])
    assert run.summary().counts["passed"] == len(rows)
    assert repr(fields(run)) == repr(rows)
    csv.field_size_limit(8 << 20)
    assert len(list(csv.DictReader(io.StringIO(up.ok("results", run.id, "--format", "csv"))))) == len(rows)
    assert len(list(ElementTree.fromstring(up.ok("results", run.id, "--format", "junit")).iter("testcase"))) == len(
        rows
    )


def test_values_that_json_lacks_get_their_nearest_form(up):
    pairs = [
        ({"b", "a", 1}, ["a", "b", 1]),
        ({"b": 1, "a": 2}.keys(), ["b", "a"]),
        ({(1, 2): 3, None: 4}, {"[1,2]": 3, "null": 4}),
        ([range(2), collections.deque([1]), {"a": 1}.values(), array.array("i", [1])], [[0, 1], [1], [1], [1]]),
        ([Fraction(1, 3), 1 + 2j, ...], ["1/3", "(1+2j)", "..."]),
        (10**5000, 10**5000),
    ]
    run = longshore.batch([{"it": given} for given, _ in pairs], **COPY_ROW)
    assert fields(run) == [{"it": expected} for _, expected in pairs]


@pytest.mark.short
def test_a_dict_of_columns_is_a_row_for_each_position(up):
    chat = [{"role": "assistant", "content": "4"}]
    run = longshore.batch({"prompts": ("a", "b"), "completions": [chat, []], "n": range(2)}, **COPY_ROW)
    assert fields(run) == [{"prompts": "a", "completions": chat, "n": 0}, {"prompts": "b", "completions": [], "n": 1}]


def test_a_path_has_the_rows_of_the_command_line(up, monkeypatch):
    shards = {
        "lang=c/test-1.jsonl": '{"id": 1}\n',
        "lang=go/test-2.jsonl": '{"id": 2}\n',
        "README.md": "",
        ".git/x": "",
    }
    up.write("data", {f"set/{name}": text for name, text in shards.items()} | {"a ${{ b }}.csv": "id,answer\n1,007\n"})
    monkeypatch.chdir(up.home / "data")
    Path("packed.jsonl.gz").write_bytes(gzip.compress(b'{"id": 1}\n{"id": 2}\n'))
    Path("set/lang=c/link.jsonl").symlink_to("../lang=go/test-2.jsonl")
    for path in [Path(__file__).with_name("tasks.parquet"), "packed.jsonl.gz", "set", "set/*/test-*.jsonl"]:
        up.ok("batch", up.home / "data" / path, "--image", BUSYBOX, "--", "true")
        expected = fields(longshore.get_run(up.json("show", "last")[0]["run"]))
        assert fields(longshore.batch(path, "true", image=BUSYBOX)) == expected, path
    assert fields(longshore.batch("a ${{ b }}.csv", key="id", **COPY_ROW)) == [{"id": "1", "answer": "007"}]


def test_a_file_is_named_in_its_errors_and_assumptions(up):
    Path("broken.jsonl").write_text('{"id": 1}\n[\n')
    with pytest.raises(longshore.RefusedError, match=r"^broken\.jsonl, line 2: "):
        longshore.batch("broken.jsonl", **COPY_ROW)
    Path("tasks.json").write_text('{"t-1": {"patch": "a"}, "t-2": {"patch": "b"}}')
    with pytest.warns(UserWarning, match=r"^tasks\.json: each entry"):
        longshore.batch("tasks.json", **COPY_ROW)
    assert [record["key"] for record in longshore.batch("tasks.json", entries="rows", **COPY_ROW).records()] == [
        "t-1",
        "t-2",
    ]
    Path("bare.csv").write_text("1,2\n")
    with pytest.warns(UserWarning, match="line 1 is taken for a row"):
        assert fields(longshore.batch("bare.csv", columns=["a", "b"], **COPY_ROW)) == [{"a": "1", "b": "2"}]


@pytest.mark.parametrize("timeout", [0.3, datetime.timedelta(milliseconds=300), "300ms"], ids=repr)
def test_a_timeout_may_be_less_than_a_second(up, timeout):
    [record] = longshore.batch([{}], ["sleep", "0.6"], image=BUSYBOX, timeout=timeout).records()
    assert record["outcome"] == "timed_out"


@pytest.mark.short
def test_each_repetition_of_a_cached_prompt_is_a_draw_of_its_own(up):
    def draws(*prompts):
        script = "echo draw=x$(cat /proc/sys/kernel/random/uuid) >>$LONGSHORE_OUTPUT"
        run = longshore.batch({"prompt": prompts}, script, image=BUSYBOX, cache=True)
        return [record["values"]["draw"] for record in run.records()]

    first = draws("a", "a", "b", "a")
    assert len(set(first)) == 4
    # Rows that move keep their draws, and only the added ones are new.
    second = draws("c", "b", "a", "a", "a", "a")
    assert second[1:5] == [first[2], first[0], first[1], first[3]]
    assert len({*first, *second}) == 6
