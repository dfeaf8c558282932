"""Writes a list, a DataFrame, a dict of columns or a data set as JSON lines, one row at a time."""

import contextlib
import functools
import math
import sys
from collections.abc import Iterable, Iterator, Mapping
from typing import IO, TYPE_CHECKING, Any, TypeGuard

from .values import encode, fields_of, names_of

if TYPE_CHECKING:
    import pandas

# How many rows of an Arrow table are Python objects at one time.
ARROW_BATCH_ROWS = 256


def write_rows(rows: object, file: IO[bytes]) -> None:
    """Reads `rows` once, so a generator or a streamed data set works too."""
    number = 0
    for number, row in enumerate(_iterate(rows), 1):
        fields = fields_of(row)
        if fields is None:
            hint = 'for plain values, pass [{"value": value} for value in values]'
            raise TypeError(f"row {number} must be a dict, not {type(row).__name__}; {hint}")
        try:
            file.write(encode(fields).encode() + b"\n")
        except (TypeError, ValueError, RecursionError) as error:
            raise _located(error, number, fields) from None
    if number == 0:
        raise ValueError("there are no rows")


def is_frame(rows: object) -> TypeGuard[pandas.DataFrame]:
    return _is_instance(rows, "pandas", "DataFrame")


def frame_fields(frame: pandas.DataFrame) -> pandas.DataFrame:
    """A copy with one column for each field: the named levels of the index, and then the frame's own columns."""
    # The type `object` also holds a name that is not valid Unicode.
    as_index = functools.partial(sys.modules["pandas"].Index, dtype=object)
    fields = frame.copy()
    fields.columns = as_index(names_of(frame.columns))
    for level, name in reversed(list(enumerate(frame.index.names))):
        # `set_index(drop=False)` leaves a column of the same name.
        if name is not None and name not in frame.columns:
            fields.insert(0, name, frame.index.get_level_values(level), allow_duplicates=True)
    fields.columns = as_index(names_of(fields.columns))
    return fields


def _iterate(rows: Any) -> Iterator[Any]:
    if is_frame(rows):
        rows = _of_frame(rows)
    if _is_instance(rows, "datasets", "DatasetDict") or _is_instance(rows, "datasets", "IterableDatasetDict"):
        raise TypeError(f"the data set has the splits {', '.join(map(repr, map(str, rows)))}; pass one of them")
    if _is_instance(rows, "datasets", "Dataset") and rows.format["type"] != "custom":
        # A format such as numpy would round floats to 32 bits. The selection of columns stays.
        selection = {name: rows.format[name] for name in ("columns", "output_all_columns")}
        rows = rows.with_format(None, **selection)
    if _is_instance(rows, "datasets", "IterableDataset"):
        rows = rows.with_format(None)
    if _is_instance(rows, "pyarrow", "RecordBatch"):
        rows = sys.modules["pyarrow"].Table.from_batches([rows])
    if _is_instance(rows, "pyarrow", "Table"):
        names_of(rows.column_names)
        rows = (row for batch in rows.to_batches(ARROW_BATCH_ROWS) for row in batch.to_pylist())
    if isinstance(rows, Mapping):
        rows = _of_columns(rows)
    if isinstance(rows, bytes) or not isinstance(rows, Iterable):
        kinds = "a list of dicts, a dict of columns, a DataFrame, a data set or a path"
        raise TypeError(f"rows must be {kinds}, not {type(rows).__name__}")
    yield from rows


def _of_columns(columns: Mapping[Any, Any]) -> Iterator[dict[Any, Any]]:
    lengths = {name: _length(name, column) for name, column in columns.items()}
    if len(set(lengths.values())) > 1:
        raise ValueError(f"the columns must have the same length, but have {lengths}")
    cells = [map(_none_if_nan, it) if _is_instance(it, "pandas", "Series") else it for it in columns.values()]
    for row in zip(*cells, strict=True):
        yield dict(zip(lengths, row, strict=True))


def _length(name: Any, column: Any) -> int:
    # A text is no column of letters, and a set or a dict has no order that other columns share.
    if hasattr(column, "__getitem__") and not isinstance(column, str | bytes | Mapping) and not is_frame(column):
        with contextlib.suppress(TypeError):
            return len(column)
    hint = "for a single row, pass [row]"
    raise TypeError(f"the column {name!r} must be a list or an array, not {type(column).__name__}; {hint}")


def _of_frame(frame: pandas.DataFrame) -> Iterator[dict[Any, Any]]:
    """Reads column by column, because `iterrows` would turn the integers of a row into floats."""
    names = list(frame.columns)
    for _, *cells in frame.itertuples(name=None):
        yield dict(zip(names, map(_none_if_nan, cells), strict=True))


def _none_if_nan(cell: Any) -> Any:
    """pandas marks a missing cell with NaN, even in a column of strings."""
    is_float = isinstance(cell, float) or _is_instance(cell, "numpy", "floating")
    return None if is_float and math.isnan(cell) else cell


def _is_instance(value: object, module: str, name: str) -> bool:
    """Imports nothing. A user's own module of the same name may lack the class."""
    kind = getattr(sys.modules.get(module), name, None)
    return isinstance(kind, type) and isinstance(value, kind)


def _located(error: Exception, number: int, fields: Mapping[Any, Any]) -> Exception:
    """Finds the field that cannot be written. This is done afterwards, so that good rows do not pay for it."""
    place = f"row {number}"
    for name, value in fields.items():
        try:
            encode(value)
        except (TypeError, ValueError, RecursionError) as own:
            error, place = own, f"{place}, field {name!r}"
            break
    if isinstance(error, RecursionError):
        return ValueError(f"{place}: the value contains itself, or is nested too deeply")
    return (TypeError if isinstance(error, TypeError) else ValueError)(f"{place}: {error}")
