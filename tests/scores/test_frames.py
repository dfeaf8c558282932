"""DataFrames and data sets go into the Python package, and DataFrames come out, without a changed value."""

import io
import json
from decimal import Decimal

import datasets
import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from pandas.testing import assert_frame_equal, assert_index_equal

import longshore
from tests.harness import BUSYBOX

from .odd_values import odd_rows


def received(rows, **options):
    """The run, and the rows as their commands have read them."""
    run = longshore.batch(rows, 'cat "$LONGSHORE_ROW"', image=BUSYBOX, **options)
    return run, [json.loads(run.log(record["key"])) for record in run.records()]


def test_a_frame_has_the_rows_of_its_parquet_file(up):
    frame = pd.DataFrame(
        {
            "int": [2**63 - 1, -(2**53) - 1],
            "unsigned": np.array([2**64 - 1, 0], "uint64"),
            "gap": pd.array([2**53 + 1, None], "Int64"),
            "float": [0.1 + 0.2, np.nan],
            "infinite": [np.inf, -0.0],
            "small": np.array([0.5, np.nan], "float32"),
            "flag": pd.array([True, None], "boolean"),
            "text": ["größe 🦀\n\0", None],
            "category": pd.Categorical(["a", None]),
            "lists": [[np.array([1, 2]), np.array([3])], []],
            "struct": [{"a": np.int8(1), "b": None}, None],
            "arrow": pd.array([[2**62 + 1, None], None], pd.ArrowDtype(pa.list_(pa.int64()))),
            "decimal": [Decimal("1.10"), None],
            "bytes": [b"\xff", None],
            "time": pd.to_datetime(["2026-01-02 03:04:05.123456789", None]),
        },
        index=pd.Index(["b", "a"], name="task"),
    )
    frame.to_parquet(up.home / "frame.parquet")
    up.ok("batch", "frame.parquet", "--image", BUSYBOX, "--key", "task", "--", "sh", "-c", 'cat "$LONGSHORE_ROW"')
    expected = [json.loads(up.ok("logs", "last", "batch", "--row", key)) for key in "ba"]
    run, rows = received(frame, key="task")
    assert rows == expected
    assert_frame_equal(run.to_pandas()[[f"fields.{name}" for name in frame]], frame.add_prefix("fields."))


def test_numpy_and_pandas_values_in_a_list_keep_their_meaning(up):
    pairs = [
        (np.uint64(2**64 - 1), 2**64 - 1),
        (np.float32(0.1), float(np.float32(0.1))),
        (np.float64(0.1), 0.1),
        (np.bool_(True), True),
        (np.str_("é"), "é"),
        (np.array([[1, 2], [3, 4]]), [[1, 2], [3, 4]]),
        (np.array(["2026-01-02T00:00:00.000000001", "NaT"], "M8[ns]"), ["2026-01-02T00:00:00.000000001", None]),
        (np.array([1_500_000_000], "m8[ns]"), [1.5]),
        (np.timedelta64(2, "h"), 7200),
        (pd.Timedelta(-1, "ns"), -1e-9),
        (pd.Timestamp("2026-07-01 12:00", tz="Europe/Berlin"), "2026-07-01T12:00:00+02:00"),
        ([pd.NA, pd.NaT], [None, None]),
        (np.str_("\ud83d"), "\ud83d"),
        (np.complex64(1 + 2j), "(1+2j)"),
        (np.timedelta64(3, "M"), "3 months"),
        (np.ma.masked_array([1, 2], [False, True]), [1, None]),
        (np.array([(1, 0.5)], [("n", "i8"), ("x", "f8")]), [{"n": 1, "x": 0.5}]),
        (pd.Series([2**53 + 1, None], dtype="Int64"), [2**53 + 1, None]),
        (pd.Categorical(["a"]), ["a"]),
        ([pd.Period("2026-01"), pd.Interval(0, 1)], ["2026-01", "(0, 1]"]),
        ([pa.array([[1], None]), pa.chunked_array([["a"], ["b"]]), pa.scalar(0.5)], [[[1], None], ["a", "b"], 0.5]),
    ]
    _, [row] = received([{"all": [given for given, _ in pairs]}])
    assert repr(row["all"]) == repr([expected for _, expected in pairs])


def test_integers_beside_floats_stay_integers(up):
    _, rows = received(pd.DataFrame({0: [2**53 + 1], 1: [0.5], 2: [10**30]}))
    assert rows == [{"0": 2**53 + 1, "1": 0.5, "2": 10**30}]


@pytest.mark.parametrize(
    "index",
    [pd.Index([7, 7, 2]), pd.MultiIndex.from_tuples([("b", 1), ("a", 2), ("a", 1)], names=["model", None])],
    ids=["repeated", "levels"],
)
def test_results_have_the_index_and_the_order_of_the_rows(up, index):
    frame = pd.DataFrame({"verdict": ["x", "y", "z"], "key": [3, 2, 1], "values.score": [0, 0, 0]}, index=index)
    script = 'echo "score=$K" >>$LONGSHORE_OUTPUT; echo "verdict=mine" >>$LONGSHORE_OUTPUT; test $K != 2'
    run = longshore.batch(frame, script, image=BUSYBOX, env={"K": "${{ row.key }}"}, repeat=2)
    frame["key"] = 0
    results = run.to_pandas()
    assert_index_equal(results.index, index.repeat(2))
    assert results.columns.is_unique
    assert list(results["repeat"]) == [1, 2] * 3
    assert list(results["values.score"]) == list(results["fields.key"]) == [3, 3, 2, 2, 1, 1]
    assert list(results["verdict"][::2]) == ["passed", "failed", "passed"]
    assert (list(results["fields.verdict"][::2]), set(results["values.verdict"])) == (["x", "y", "z"], {"mine"})

    exported = pd.read_csv(io.StringIO(up.ok("results", run.id, "--format", "csv")))
    earlier = longshore.get_run(run.id).to_pandas()
    for name in [*(name for name in exported if "." in name), "verdict", "exit", "repeat", "attempts", "seconds"]:
        assert list(earlier[name]) == list(results[name]) == list(exported[name]), name


def test_an_index_may_have_the_name_of_a_result_column(up):
    frame = pd.DataFrame({"key": ["a", "b"], "n": [1, 2]}).set_index("key")
    results = longshore.batch(frame, "true", image=BUSYBOX, key="key").to_pandas()
    assert results.groupby("key")["passed"].mean().to_dict() == {"a": 1, "b": 1}
    assert list(results.index) == list(results["fields.key"]) == ["a", "b"]


def test_means_leave_out_the_rows_without_a_score(up):
    write = "echo score={} >>$LONGSHORE_OUTPUT"
    scripts = [
        write.format(1),
        f"{write.format(0.5)}; false",
        f"{write.format(0)}; echo unscored=429 >>$LONGSHORE_OUTPUT",
    ]
    rows = [{"program": "sh", "script": script} for script in scripts] + [{"program": "missing", "script": ""}]
    with pytest.warns(longshore.UnscoredWarning, match="2 of 4"):
        run = longshore.batch(rows, ["${{ row.program }}", "-c", "${{ row.script }}"], image=BUSYBOX)
    results, summary = run.to_pandas(), run.summary()
    assert list(results["verdict"]) == ["passed", "failed", "unscored", "infra"]
    assert results["passed"].mean() == summary.pass_rate == 0.5
    assert results["values.score"].mean() == summary.means["score"] == 0.75
    assert list(results[~results["passed"]]["key"]) == ["2"]


def test_a_column_gets_a_type_that_changes_no_cell(up):
    rows = [
        {
            "gap": 2**53 + 1,
            "huge": 10**30,
            "mixed": 2**53 + 1,
            "loss": 0.5,
            "lines": "answer=3.10\nscore=1\ntiny=0.00001\nloss=inf\nword=NaN",
        },
        {
            "huge": 1,
            "mixed": 0.5,
            "loss": float("nan"),
            "late": [1],
            "lines": "answer=yes\nscore=nan\ntiny=no\nloss=.5",
        },
    ]
    script = 'echo "$LINES" >>$LONGSHORE_OUTPUT'
    results = longshore.batch(rows, script, image=BUSYBOX, env={"LINES": "${{ row.lines }}"}).to_pandas()
    expected = {
        "fields.gap": pd.Series([2**53 + 1, None], dtype="Int64"),
        "fields.huge": pd.Series([10**30, 1], dtype=object),
        "fields.mixed": pd.Series([2**53 + 1, 0.5], dtype=object),
        "fields.loss": pd.Series([0.5, np.nan]),
        "fields.late": pd.Series([None, [1]]),
        "values.answer": pd.Series(["3.10", "yes"], dtype="string"),
        "values.score": pd.Series([1.0, np.nan]),
        "values.tiny": pd.Series(["0.00001", "no"], dtype="string"),
        "values.loss": pd.Series([np.inf, 0.5]),
        "values.word": pd.Series(["NaN", None], dtype="string"),
    }
    assert_frame_equal(results[list(expected)], pd.DataFrame(expected), check_exact=True)


def test_the_text_nan_is_no_number(up):
    cells = ["NaN", float("nan"), "inf", "-Infinity", float("-inf"), 0.5]
    rows = [{"mixed": it, "nested": [{"NaN": it}], "loss": float("inf")} for it in cells]
    results = longshore.batch(rows, "true", image=BUSYBOX).to_pandas()
    assert repr(list(results["fields.mixed"])) == repr(cells)
    assert repr(list(results["fields.nested"])) == repr([row["nested"] for row in rows])
    assert results["fields.loss"].dtype == "float64"


def test_generated_values_come_back_in_a_frame(up):
    rows = odd_rows(30)
    frame = pd.DataFrame({name: pd.Series([row[name] for row in rows], dtype=object) for name in ("text", "value")})
    for given in (rows, frame):
        results = longshore.batch(given, "true", image=BUSYBOX).to_pandas()
        assert results["passed"].all()
        for name in frame:
            assert repr(list(results[f"fields.{name}"])) == repr([row[name] for row in rows])
    for given in ([{"\ud83d": 1}], pd.DataFrame([[1]], columns=pd.Index(["\ud83d"], dtype=object))):
        assert list(longshore.batch(given, "true", image=BUSYBOX).to_pandas()["fields.\ud83d"]) == [1]


def test_columns_may_be_arrays_of_any_library(up):
    data = datasets.Dataset.from_dict({"prompt": ["a", "b"]})
    columns = {
        "prompt": data["prompt"],
        "ids": np.array([[1, 2], [3, 4]]),
        "reward": pd.Series([0.5, np.nan], index=[7, 3]),
        "arrow": pa.array([2**62 + 1, None]),
    }
    assert received(columns)[1] == [
        {"prompt": "a", "ids": [1, 2], "reward": 0.5, "arrow": 2**62 + 1},
        {"prompt": "b", "ids": [3, 4], "reward": None, "arrow": None},
    ]
    for batch in (data[:], pa.RecordBatch.from_pydict(data[:]), np.array([("a",), ("b",)], [("prompt", "U1")])):
        assert received(batch)[1] == data.to_list()


def test_a_run_without_results_has_the_common_columns(up):
    run = longshore.batch(pd.DataFrame({"a": [1]}), "true", image=BUSYBOX, pool="without-workers", wait=False)
    results = run.to_pandas(partial=True)
    run.cancel()
    assert results.empty and {"passed", "fields.a"} <= set(results)


def test_a_data_set_gives_the_rows_that_it_shows(up):
    rows = [{"id": 2**62 + n, "x": 0.1 * n, "tests": [{"in": [n], "out": None}], "text": "é🦀"} for n in range(4)]
    whole = datasets.Dataset.from_list(rows)
    chosen = whole.select([3, 1])
    for data in [chosen, chosen.to_iterable_dataset()]:
        for kind in [None, "numpy", "pandas"]:
            assert received(data.with_format(kind), key="id")[1] == [rows[3], rows[1]], kind
    assert received(chosen.with_format("numpy", columns=["x"]))[1] == [{"x": rows[3]["x"]}, {"x": rows[1]["x"]}]
    doubled = chosen.with_transform(lambda batch: {"text": [text * 2 for text in batch["text"]]})
    assert received(doubled)[1] == [{"text": "é🦀é🦀"}] * 2
    assert received(pa.Table.from_pylist(rows[:2]))[1] == rows[:2]
    with pytest.raises(TypeError, match="has the splits 'train', 'test'; pass one of them"):
        received(datasets.DatasetDict(train=whole, test=chosen))


@pytest.mark.parametrize("columns", [["a", "a"], [1, "1"]])
def test_columns_that_would_be_merged_are_refused(up, columns):
    with pytest.raises(ValueError, match="two fields"):
        received(pd.DataFrame([[1, 2]], columns=columns))
