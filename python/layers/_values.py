"""Converts Python values to JSON values. It refuses whatever would not arrive as it was sent."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import enum
import math
import sys
import uuid
from collections.abc import AsyncIterable, Awaitable, Iterable, Mapping
from typing import Any

#: Most JSON parsers, including JavaScript's, round larger integers (RFC 7493 section 2.2).
INTEGER_MAX = 2**53 - 1
DEPTH_MAX = 64
PATH_KEYS_MAX = 12
DATACLASSES_MAX = 1024
TOO_DEEP = f"is nested more than {DEPTH_MAX} levels deep. Send a flat list, with IDs for the parents"

#: By the name of a value's class or of one of its bases, so that NumPy and pandas need not be imported.
REMEDIES = {
    "set": "Use sorted(value)",
    "frozenset": "Use sorted(value)",
    **dict.fromkeys(("bytes", "bytearray", "memoryview"), "Use base64.b64encode(value).decode()"),
    **dict.fromkeys(("complex", "complexfloating"), "Use [value.real, value.imag]"),
    **dict.fromkeys(("ndarray", "Series", "Index", "ExtensionArray", "array"), "Use value.tolist()"),
    **dict.fromkeys(("PurePath", "Fraction", "Period", "tzinfo", "_IPAddressBase"), "Use str(value)"),
    **dict.fromkeys(("function", "method", "builtin_function_or_method", "type"), "Call it, or leave it out"),
    "BaseException": "Use str(value), or raise a ServiceError",
    "DataFrame": 'Use value.to_dict("records")',
    "Interval": "Use [value.left, value.right]",
    "Pattern": "Use value.pattern",
    "floating": "Use float(value)",
    "timedelta": "Use value.total_seconds()",
    "timedelta64": 'Use value / numpy.timedelta64(1, "s")',
}

#: The dataclasses that have been converted. Recognising one costs more than converting it.
_field_names: dict[type, list[str]] = {}


class BadValue(ValueError):
    """A value cannot be converted. Each container adds its key to `path` while the exception passes."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem)
        self.path: list[str | int] = []

    def place(self, root: str = "") -> str:
        keys = "".join(f"[{key}]" if isinstance(key, int) else f".{key}" for key in self.path[:PATH_KEYS_MAX])
        return (root + keys).lstrip(".") + ("…" if len(self.path) > PATH_KEYS_MAX else "")


class TooDeep(BadValue):
    """Each container also adds itself, so that a valid value needs no search for cycles."""

    def __init__(self) -> None:
        super().__init__(TOO_DEEP)
        self.containers: list[int] = []


def to_json(value: Any) -> Any:
    """Returns a copy that consists of JSON's types. Raises `BadValue`."""
    try:
        return _convert(value, 0)
    except TooDeep as error:
        repeated = next((at for at, it in enumerate(error.containers) if it in error.containers[:at]), None)
        if repeated is None:
            raise

        cycle = BadValue("is a circular reference. Send only the fields that the receiver needs")
        cycle.path = error.path[:repeated]
        raise cycle from None


def printable(value: Any, depth: int = 0) -> Any:
    """Like `to_json`, for logs and the details of errors: what JSON cannot hold becomes text."""
    try:
        return to_json(value)
    except BadValue:
        pass

    if depth < 4 and isinstance(value, Mapping):
        return {str(key): printable(item, depth + 1) for key, item in value.items()}
    if depth < 4 and isinstance(value, (list, tuple)):
        return [printable(item, depth + 1) for item in value]
    try:
        return repr(value)
    except Exception:
        return "[unreadable]"


def _convert(value: Any, depth: int) -> Any:
    kind = type(value)
    if kind is str or kind is bool or value is None:
        return value
    if (kind is int or kind is float) and -INTEGER_MAX <= value <= INTEGER_MAX:
        return value
    if kind is int or kind is float:
        return _checked_number(value)
    if depth > DEPTH_MAX:
        raise TooDeep
    if kind is dict:
        return _object_of(value, value, depth)
    if kind is list:
        return _array_of(value, depth)
    if kind in _field_names:
        return _fields_of(value, _field_names[kind], depth)

    if isinstance(value, enum.Enum):
        return _convert(value.value, depth + 1)
    if isinstance(value, (int, float)):
        return _checked_number(value)
    if kind.__name__ in ("NaTType", "NAType") and kind.__module__.startswith("pandas"):
        return None
    if isinstance(value, (datetime.date, datetime.time)):
        return value.isoformat()
    if isinstance(value, (str, decimal.Decimal, uuid.UUID)):
        return str(value)
    if isinstance(value, (list, tuple)):
        return _array_of(value, depth)
    if isinstance(value, Mapping):
        return _object_of(value, value, depth)
    if hasattr(kind, "model_dump"):
        return _convert(_dump_of(value), depth)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        names = [field.name for field in dataclasses.fields(value)]
        if len(_field_names) < DATACLASSES_MAX:
            _field_names[kind] = names
        return _fields_of(value, names, depth)

    scalar = _python_scalar(value)
    if scalar is not value:
        return _convert(scalar, depth)
    raise BadValue(f"has the type {kind.__name__}, which JSON cannot hold. {_remedy_for(value)}")


def _checked_number(value: float) -> float:
    if isinstance(value, int):
        if abs(value) > INTEGER_MAX:
            raise BadValue("is an integer beyond ±(2^53 - 1), which JSON would round. Send it as a string")
    elif not math.isfinite(value):
        raise BadValue(f"is {value}, which JSON cannot hold. Use None")
    return value


def _python_scalar(value: Any) -> Any:
    """Returns Python's own equivalent of a NumPy scalar, or else the value itself."""
    numpy = sys.modules.get("numpy")
    if not numpy or not isinstance(value, numpy.generic):
        return value

    kind = value.dtype.kind
    if kind in "mM" and numpy.isnat(value):
        return None
    if kind == "M":
        # `item` returns a number for nanoseconds and for years that `datetime` lacks.
        micro = value.astype("datetime64[us]")
        moments = (value.item(), micro.item() if micro == value else None)
        return next((it for it in moments if isinstance(it, datetime.date)), str(value))
    return value.item() if kind in "biuf" and value.itemsize <= 8 else value


def _dump_of(model: Any) -> Any:
    try:
        return model.model_dump(mode="json", by_alias=True)
    except (ValueError, TypeError) as error:
        raise BadValue(f"is a {type(model).__name__} that pydantic cannot convert to JSON: {error}") from None


def _remedy_for(value: Any) -> str:
    for base in type(value).__mro__:
        if base.__name__ in REMEDIES:
            return REMEDIES[base.__name__]

    if isinstance(value, Awaitable):
        return "Await it"
    if isinstance(value, AsyncIterable):
        return "Use [item async for item in value]"
    return "Use list(value)" if isinstance(value, Iterable) else "Use a dict or a dataclass"


def _array_of(value: Iterable[Any], depth: int) -> list[Any]:
    items: list[Any] = []
    try:
        for item in value:
            items.append(item if type(item) is str else _convert(item, depth + 1))
    except BadValue as error:
        _locate(error, value, len(items))
        raise
    return items


def _object_of(source: Any, value: Mapping[Any, Any], depth: int) -> dict[str, Any]:
    members = {}
    for key, item in value.items():
        name = key if type(key) is str else _name_of(key)
        if name in members:
            raise BadValue(f"has two keys that are both {name!r} in JSON")
        try:
            members[name] = item if type(item) is str else _convert(item, depth + 1)
        except BadValue as error:
            _locate(error, source, name)
            raise
    return members


def _fields_of(value: Any, names: list[str], depth: int) -> dict[str, Any]:
    return _object_of(value, {name: getattr(value, name) for name in names}, depth)


def _name_of(key: Any) -> str:
    if isinstance(key, enum.Enum):
        return _name_of(key.value)

    scalar = _python_scalar(key)
    if isinstance(scalar, datetime.date) and type(scalar).__name__ != "NaTType":
        return scalar.isoformat()
    if isinstance(scalar, (str, int, uuid.UUID)) and not isinstance(scalar, bool):
        return str(scalar)
    raise BadValue(f"has a key of the type {type(key).__name__}, which JSON cannot hold. Use a string")


def _locate(error: BadValue, container: Any, key: str | int) -> None:
    error.path.insert(0, key)
    if isinstance(error, TooDeep):
        error.containers.insert(0, id(container))
