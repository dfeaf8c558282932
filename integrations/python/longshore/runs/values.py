"""Writes a Python value as JSON without losing a digit, and reads it back.

`json.dumps` cannot write a decimal as a number, and silently merges the keys `1` and `"1"`. numpy and pandas are looked
up in `sys.modules`, because a value of theirs can only exist once they have been imported.
"""

import base64
import dataclasses
import datetime
import enum
import json
import numbers
import re
import sys
import uuid
from collections.abc import Iterable, Mapping, MappingView, Sequence, Set
from decimal import Decimal
from pathlib import PurePath
from typing import Any

# UTF-8 has no form for half a surrogate pair, which a cut-off completion can end with. JSON has an escape for it.
SURROGATE = re.compile("[\ud800-\udfff]")
# An export has the numbers that JSON lacks as strings, and escapes their first character to tell them from texts. A
# quote inside a string follows a backslash, so it never matches.
NOT_FINITE = re.compile(rb'(?<=[:,\[])"\\u00(?:4eaN|49nfinity|2dInfinity)"')

_dumps = json.JSONEncoder(ensure_ascii=False).encode


def encode(value: Any) -> str:
    """Raises `TypeError` for a value that JSON cannot represent."""
    if isinstance(value, enum.Enum):
        return encode(value.value)
    if isinstance(value, str):
        return SURROGATE.sub(lambda half: f"\\u{ord(half[0]):04x}", _dumps(value))
    if value is None or isinstance(value, bool | float):
        return _dumps(value)
    if isinstance(value, int):
        # `str` refuses an integer of more than 4,300 digits.
        return str(Decimal(value))
    if (fields := fields_of(value)) is not None:
        members = zip(names_of(fields), fields.values(), strict=True)
        return "{" + ",".join(f"{encode(name)}:{encode(item)}" for name, item in members) + "}"
    if isinstance(value, list | tuple):
        return "[" + ",".join(map(encode, value)) + "]"
    if isinstance(value, Set) and not isinstance(value, MappingView):
        # A set's order differs between processes, and would change the row's cache key.
        return "[" + ",".join(sorted(map(encode, value))) + "]"
    if isinstance(value, Decimal):
        return "NaN" if value.is_nan() else str(value)
    return encode(_simplified(value))


def decode_record(line: bytes) -> Any:
    """Reads a line of an export."""
    restored = NOT_FINITE.sub(lambda number: str(json.loads(number[0])).encode(), line)
    return json.loads(restored, parse_int=lambda digits: int(Decimal(digits)))


def fields_of(value: Any) -> Mapping[Any, Any] | None:
    """The fields of a mapping, a named tuple, a dataclass, a pydantic model or a numpy record, or else `None`."""
    if isinstance(value, Mapping):
        return value
    if isinstance(value, tuple) and hasattr(value, "_fields"):
        return dict(zip(value._fields, value, strict=True))
    if isinstance(value, type):
        return None
    if (numpy := sys.modules.get("numpy")) and isinstance(value, numpy.void) and value.dtype.names:
        return {name: value[name] for name in value.dtype.names}
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    return fields_of(value.model_dump()) if hasattr(value, "model_dump") else None


def names_of(keys: Iterable[Any]) -> list[str]:
    """The keys as distinct JSON names."""
    names: dict[str, None] = {}
    for key in keys:
        name = key if type(key) is str else _name(key)
        if name in names:
            raise ValueError(f"two fields have the name {name!r}")
        names[name] = None
    return list(names)


def _name(key: Any) -> str:
    text = encode(key)
    return str(json.loads(text)) if text.startswith('"') else text


def _simplified(value: Any) -> Any:
    pandas, numpy = sys.modules.get("pandas"), sys.modules.get("numpy")
    # This comes first, because `NaT` is also a `datetime`.
    if pandas and (value is pandas.NA or value is pandas.NaT):
        return None
    if isinstance(value, datetime.date | datetime.time):
        return value.isoformat()
    if isinstance(value, datetime.timedelta):
        microseconds = (value.days * 86_400 + value.seconds) * 10**6 + value.microseconds
        return _seconds(microseconds * 1000 + getattr(value, "nanoseconds", 0))
    if isinstance(value, bytes | bytearray | memoryview):
        return base64.b64encode(value).decode()
    if numpy and isinstance(value, numpy.ndarray | numpy.generic):
        return _of_numpy(numpy, value)
    is_span = pandas and isinstance(value, pandas.Period | pandas.Interval | pandas.DateOffset)
    if is_span or isinstance(value, uuid.UUID | PurePath | numbers.Number):
        return str(value)
    if value is ...:
        return "..."
    # The methods by which tensors, the arrays of pandas, and Arrow's arrays and scalars become Python's values.
    for method in ("to_pylist", "tolist", "as_py"):
        if not isinstance(value, type) and hasattr(value, method):
            return getattr(value, method)()
    if isinstance(value, Sequence | MappingView) and isinstance(value, Iterable):
        return list(value)
    hint = "convert it to a string, a number, a list, a dict or bytes"
    raise TypeError(f"a value of type {type(value).__name__} cannot be written as JSON; {hint}")


def _of_numpy(numpy: Any, value: Any) -> Any:
    is_time = value.dtype.kind in "mM"
    if isinstance(value, numpy.ndarray):
        # `tolist` would turn times in nanoseconds into bare integers, and records into tuples.
        if is_time or value.dtype.names:
            return list(value) if value.ndim else value[()]
        return value.tolist()
    if isinstance(value, numpy.longdouble):
        return Decimal(str(value))
    if isinstance(value, numpy.complexfloating):
        return complex(value)
    if not is_time:
        return value.item()
    if numpy.isnat(value):
        return None
    if value.dtype.kind == "M":
        return str(value)
    unit, count = numpy.datetime_data(value.dtype)
    if unit == "ns":
        return _seconds(int(value.astype("int64")) * count)
    # Months and years have no fixed number of seconds.
    return value.item() if isinstance(value.item(), datetime.timedelta) else str(value)


def _seconds(nanoseconds: int) -> Decimal:
    whole, fraction = divmod(abs(nanoseconds), 10**9)
    return Decimal(f"{'-' if nanoseconds < 0 else ''}{whole}.{fraction:09}".rstrip("0").rstrip("."))
