"""Writes a Python value as JSON without losing a digit.

`json.dumps` cannot write a decimal as a number, and silently merges the keys `1` and `"1"`. numpy and pandas are looked
up in `sys.modules`, because a value of theirs can only exist once they have been imported.
"""

import base64
import dataclasses
import datetime
import enum
import json
import sys
import uuid
from collections.abc import Iterable, Mapping
from decimal import Decimal
from pathlib import PurePath
from typing import Any

_dumps = json.JSONEncoder(ensure_ascii=False).encode


def encode(value: Any) -> str:
    """Raises `TypeError` for a value that JSON cannot represent."""
    if isinstance(value, enum.Enum):
        return encode(value.value)
    if value is None or isinstance(value, str | int | float):
        return _dumps(value)
    if (fields := fields_of(value)) is not None:
        members = zip(names_of(fields), fields.values(), strict=True)
        return "{" + ",".join(f"{_dumps(name)}:{encode(item)}" for name, item in members) + "}"
    if isinstance(value, list | tuple):
        return "[" + ",".join(map(encode, value)) + "]"
    if isinstance(value, Decimal):
        return "NaN" if value.is_nan() else str(value)
    return encode(_simplified(value))


def fields_of(value: Any) -> Mapping[Any, Any] | None:
    """The fields of a mapping, a named tuple, a dataclass or a pydantic model. `None` for any other value."""
    if isinstance(value, Mapping):
        return value
    if isinstance(value, tuple) and hasattr(value, "_fields"):
        return dict(zip(value._fields, value, strict=True))
    if isinstance(value, type):
        return None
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
    if text.startswith(("[", "{")):
        raise TypeError(f"a field's name must be a string or a number, not {key!r}")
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
    if isinstance(value, uuid.UUID | PurePath):
        return str(value)
    if numpy and isinstance(value, numpy.ndarray | numpy.generic):
        return _of_numpy(numpy, value)
    hint = "convert it to a string, a number, a list, a dict or bytes"
    raise TypeError(f"a value of type {type(value).__name__} cannot be written as JSON; {hint}")


def _of_numpy(numpy: Any, value: Any) -> Any:
    is_time = value.dtype.kind in "mM"
    if isinstance(value, numpy.ndarray):
        # `tolist` would turn times in nanoseconds into bare integers.
        if is_time:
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
    if not isinstance(value.item(), datetime.timedelta):
        raise TypeError(f"{value!r} cannot be written as a number of seconds")
    return value.item()


def _seconds(nanoseconds: int) -> Decimal:
    whole, fraction = divmod(abs(nanoseconds), 10**9)
    return Decimal(f"{'-' if nanoseconds < 0 else ''}{whole}.{fraction:09}".rstrip("0").rstrip("."))
