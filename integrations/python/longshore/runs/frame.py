"""Turns records into a DataFrame. This is the only module that imports pandas."""

from collections.abc import Iterable
from typing import Any

import pandas

from .values import SURROGATE

# The columns that every result has, with types that do not depend on the data. No name has a dot, so none can collide
# with `values.NAME` or `fields.NAME`.
COLUMNS: dict[str, Any] = {
    "key": "string",
    "repeat": "int64",
    "verdict": "string",
    "passed": "boolean",
    "exit": "Int64",
    "seconds": "float64",
    "reason": "string",
    "last_line": "string",
    "outcome": "string",
    "number": "int64",
    "attempts": "int64",
    "cpu_seconds": "float64",
    "peak_memory_bytes": "Int64",
    "host": "string",
    "cached": "bool",
    "flaky": "bool",
    "tried_again": "bool",
    "out_of_memory": "bool",
}
# The values and the fields come after these columns, so that they are visible in a notebook.
LEADING = ["key", "repeat", "verdict", "passed"]
PASSED = {"passed": True, "failed": False}
# How a command prints the floats that JSON lacks.
NOT_FINITE = {"NaN", "Infinity", "-Infinity", "nan", "inf", "-inf"}


def to_frame(records: Iterable[dict[str, Any]], rows: pandas.DataFrame | None) -> pandas.DataFrame:
    """`rows` is the DataFrame that was submitted, if there was one. Its index and its types are kept."""
    fixed: dict[str, list[Any]] = {name: [] for name in COLUMNS}
    values, written, fields = _Columns(), _Columns(), _Columns()
    for record in records:
        record["passed"] = PASSED.get(record["verdict"])
        for name, cells in fixed.items():
            cells.append(record.get(name))
        # A `score=0` of a row without a score must not lower a mean.
        own = record["values"] if record["verdict"] in PASSED else {}
        values.append(own)
        written.append({name: record.get("as_written", {}).get(name, str(value)) for name, value in own.items()})
        fields.append(record["fields"] if rows is None else {})

    common = {name: pandas.Series(cells, dtype=COLUMNS[name]) for name, cells in fixed.items()}
    columns = {name: common[name] for name in LEADING}
    for name in values.names():
        column = _series(_with_floats(values.pop(name)))
        # An answer of `3.10` among words is a word too.
        is_numeric = pandas.api.types.is_numeric_dtype(column)
        columns[f"values.{name}"] = column if is_numeric else pandas.Series(written.pop(name), dtype="string")
    if rows is None:
        columns |= {f"fields.{name}": _series(fields.pop(name)) for name in fields.names()}
        return _joined(columns | common)
    rows = rows.take([number - 1 for number in fixed["number"]])
    columns |= {f"fields.{name}": column.reset_index(drop=True) for name, column in rows.items()}
    # pandas cannot group by a name that is both a column and a level. Such a level remains as `fields.NAME`.
    index = rows.index.set_names([None if name in COLUMNS else name for name in rows.index.names])
    return _joined(columns | common).set_axis(index)


def _joined(columns: dict[str, pandas.Series[Any]]) -> pandas.DataFrame:
    names = pandas.Index(list(columns), dtype=object if _has_surrogates(columns) else None)
    return pandas.DataFrame(dict(enumerate(columns.values()))).set_axis(names, axis="columns")


class _Columns:
    """Collects records that may each have different names."""

    def __init__(self) -> None:
        self._cells: dict[str, list[Any]] = {}
        self._length = 0

    def append(self, record: dict[str, Any]) -> None:
        for name, value in record.items():
            self._padded(name).append(value)
        self._length += 1

    def names(self) -> list[str]:
        return list(self._cells)

    def pop(self, name: str) -> list[Any]:
        cells = self._padded(name)
        del self._cells[name]
        return cells

    def _padded(self, name: str) -> list[Any]:
        cells = self._cells.setdefault(name, [])
        cells.extend([None] * (self._length - len(cells)))
        return cells


def _with_floats(values: list[Any]) -> list[Any]:
    """A command writes only text, so `NaN` is taken for a number only beside other numbers."""
    has_numbers = any(isinstance(value, int | float) for value in values)
    return [float(value) if has_numbers and value in NOT_FINITE else value for value in values]


def _series(cells: list[Any]) -> pandas.Series[Any]:
    """Chooses a type that changes no cell. pandas itself would round large integers in a column with a gap."""
    kinds = {type(cell) for cell in cells if cell is not None}
    dtype: Any = object
    if kinds == {bool}:
        dtype = "boolean"
    elif kinds == {str}:
        dtype = object if _has_surrogates(cells) else "string"
    elif kinds == {int} and all(cell is None or -(2**63) <= cell < 2**63 for cell in cells):
        dtype = "Int64"
    elif kinds and all(map(_fits_float, cells)):
        return pandas.Series([None if cell is None else float(cell) for cell in cells], dtype="float64")
    column: pandas.Series[Any] = pandas.Series(cells, dtype=dtype)
    return column


def _has_surrogates(texts: Iterable[str | None]) -> bool:
    """pandas keeps strings in Arrow, which takes only valid UTF-8."""
    return any(text and SURROGATE.search(text) for text in texts)


def _fits_float(cell: Any) -> bool:
    return cell is None or type(cell) is float or (type(cell) is int and abs(cell) <= 2**53)
