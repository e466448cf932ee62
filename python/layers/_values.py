"""Converts Python values to JSON values. It refuses whatever would not arrive as it was sent."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import enum
import math
import uuid
from collections.abc import Mapping
from typing import Any

#: Most JSON parsers, including JavaScript's, round larger integers (RFC 7493 section 2.2).
INTEGER_MAX = 2**53 - 1
DEPTH_MAX = 64

REMEDIES = {
    "set": "Use sorted(value)",
    "frozenset": "Use sorted(value)",
    "bytes": "Use base64.b64encode(value).decode()",
    "coroutine": "Await it",
    "generator": "Use list(value)",
}


class BadValue(ValueError):
    """A value cannot be converted. Each container adds its key to `path` while the exception passes."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem)
        self.path: list[str | int] = []

    def place(self, root: str = "") -> str:
        keys = "".join(f"[{key}]" if isinstance(key, int) else f".{key}" for key in self.path)
        return (root + keys).lstrip(".")


def to_json(value: Any, depth: int = 0) -> Any:
    """Returns a copy that consists of JSON's types. Raises `BadValue`."""
    if value is None or type(value) is str or type(value) is bool:
        return value
    if depth > DEPTH_MAX:
        raise BadValue(f"is nested more than {DEPTH_MAX} levels deep, or contains itself")

    if isinstance(value, enum.Enum):
        return to_json(value.value, depth + 1)
    if isinstance(value, (int, float)):
        return _checked_number(value)
    if isinstance(value, (dict, Mapping)):
        return _object_of(value, depth)
    if isinstance(value, (list, tuple)):
        return [_member(index, item, depth) for index, item in enumerate(value)]
    if isinstance(value, (datetime.date, datetime.time)):
        return value.isoformat()
    if isinstance(value, (str, decimal.Decimal, uuid.UUID)):
        return str(value)
    if hasattr(type(value), "model_dump"):
        return to_json(value.model_dump(mode="json", by_alias=True), depth)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return _object_of({field.name: getattr(value, field.name) for field in dataclasses.fields(value)}, depth)

    kind = type(value).__name__
    raise BadValue(f"has the type {kind}, which JSON cannot hold. {REMEDIES.get(kind, 'Use a dict or a dataclass')}")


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


def _checked_number(value: float) -> float:
    if isinstance(value, int):
        if abs(value) > INTEGER_MAX:
            raise BadValue("is an integer beyond ±(2^53 - 1), which JSON would round. Send it as a string")
    elif not math.isfinite(value):
        raise BadValue(f"is {value}, which JSON cannot hold. Use None")
    return value


def _object_of(value: Mapping[Any, Any], depth: int) -> dict[str, Any]:
    members = {}
    for key, item in value.items():
        name = key if type(key) is str else _name_of(key)
        if name in members:
            raise BadValue(f"has two keys that are both {name!r} in JSON")
        members[name] = _member(name, item, depth)
    return members


def _name_of(key: Any) -> str:
    if isinstance(key, enum.Enum):
        return _name_of(key.value)
    if isinstance(key, datetime.date):
        return key.isoformat()
    if isinstance(key, (str, int, uuid.UUID)) and not isinstance(key, bool):
        return str(key)
    raise BadValue(f"has a key of the type {type(key).__name__}, which JSON cannot hold. Use a string")


def _member(key: str | int, value: Any, depth: int) -> Any:
    try:
        return to_json(value, depth + 1)
    except BadValue as error:
        # The path of a cycle would be as long as the limit.
        if depth < 8:
            error.path.insert(0, key)
        raise
