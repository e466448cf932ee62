"""Turns type hints into JSON Schema, which the node checks, and into functions that build the hinted values."""

from __future__ import annotations

import base64
import collections.abc as abc
import contextlib
import dataclasses
import datetime
import decimal
import enum
import inspect
import json
import re
import sys
import types
import typing
import uuid
from typing import Any, Callable, NamedTuple

from ._values import INTEGER_MAX, BadValue, to_json

Schema = dict[str, Any]
NO_DEFAULT: Any = dataclasses.MISSING
UNIONS = (typing.Union, getattr(types, "UnionType", typing.Union))
SEQUENCES = (list, abc.Sequence, abc.MutableSequence, abc.Iterable, abc.Collection)
MAPPINGS = (dict, abc.Mapping, abc.MutableMapping)
JSON_TYPES = {str: "string", int: "integer", float: "number", bool: "boolean", type(None): "null"}


class Shape(NamedTuple):
    schema: Schema
    #: Builds the Python value from a JSON value. Raises `BadValue`.
    read: Callable[[Any], Any]
    #: A type whose values `read` returns unchanged, so that a container need not call it for them.
    plain: type | None = None


class Field(NamedTuple):
    name: str
    hint: Any
    is_required: bool
    default: Any = NO_DEFAULT


class Unresolved(NamedTuple):
    """A hint that cannot be evaluated, such as a name that is imported only for type checkers."""

    text: str


def resolve(hint: Any, namespace: dict[str, Any]) -> Any:
    """Evaluates one hint, so that a bad one does not hide the others."""
    try:
        holder = types.SimpleNamespace(__annotations__={"it": hint})
        return typing.get_type_hints(holder, namespace, include_extras=True)["it"]
    except Exception:
        return Unresolved(str(hint))


class Shapes:
    """Builds the shapes that make up one schema."""

    def __init__(self, *, is_result: bool = False, is_closed: bool = False) -> None:
        """`is_closed` refuses the keys that a function or a dataclass does not have. Otherwise they are dropped."""
        self._is_result = is_result
        self._is_closed = is_closed
        self._definitions: dict[str, Schema] = {}
        self._classes: dict[type, Shape] = {}
        self._references: dict[type, Shape] = {}
        self._recursive: set[type] = set()

    def document(self, shape: Shape) -> Schema:
        return {**shape.schema, "$defs": self._definitions} if self._definitions else shape.schema

    def of(self, hint: Any) -> Shape:
        if hint is Any or hint is object or isinstance(hint, typing.TypeVar):
            return Shape({}, _unchanged)
        if hint is None:
            return SCALARS[type(None)]
        if typing.get_origin(hint) is None and isinstance(hint, type):
            if hint in SCALARS:
                return SCALARS[hint]
            if issubclass(hint, enum.Enum):
                return _choice(list(hint))
            if hasattr(hint, "model_json_schema") or hint.__module__.startswith("pydantic"):
                return self._pydantic(hint)
            if _is_record(hint):
                return self._class(hint)

        origin = typing.get_origin(hint)
        if hasattr(origin, "__value__"):
            return self._named(hint, lambda: self.of(_substitute(hint.__value__, _arguments_of(hint))))
        if _is_record(origin):
            return self._class(hint)

        # These are made by NewType and by the statement `type`.
        for name in ("__supertype__", "__value__"):
            if hasattr(hint, name):
                return self._named(hint, lambda name=name: self.of(getattr(hint, name)))  # type: ignore[misc]
        return self._generic(hint)

    def fields(self, fields: list[Field], rest: Any = NO_DEFAULT) -> Shape:
        """Returns the shape of an object. `rest` is the hint of its other keys, if it keeps them."""
        # Older code writes `name: str = None` for an optional value.
        shapes = {it.name: self._union([it.hint, None]) if it.default is None else self.of(it.hint) for it in fields}
        required = [field.name for field in fields if field.is_required]
        other = None if rest is NO_DEFAULT else self.of(rest)

        schema: Schema = {"type": "object", "properties": {it.name: _property(shapes[it.name], it) for it in fields}}
        if required:
            schema["required"] = required
        if other and other.schema:
            schema["additionalProperties"] = other.schema
        elif self._is_closed and not other:
            schema["additionalProperties"] = False

        def read(value: Any) -> dict[str, Any]:
            members = {}
            for key, item in _expect(dict, value).items():
                shape = shapes.get(key, other)
                if shape:
                    members[key] = item if type(item) is shape.plain else _read_member(key, shape, item)
                elif self._is_closed:
                    raise BadValue(f"has the unknown key {key}")
            for key in required:
                if key not in members:
                    raise BadValue(f"lacks the key {key}")
            return members

        return Shape(schema, read)

    def _generic(self, hint: Any) -> Shape:
        origin = typing.get_origin(hint) or hint
        arguments = typing.get_args(hint)
        if origin in UNIONS:
            return self._union(list(arguments))
        if origin is typing.Literal:
            return _choice(list(arguments))
        if origin is typing.Annotated:
            return self._annotated(hint, arguments[0], arguments[1:])
        if getattr(origin, "_name", None) in ("Required", "NotRequired", "ReadOnly"):
            return self.of(arguments[0])
        if origin in MAPPINGS:
            return self._mapping(*(arguments or (str, Any)))
        if origin is tuple and arguments and arguments[-1] is not ...:
            return self._tuple(arguments)
        if origin in SEQUENCES or origin in (tuple, set, frozenset):
            return self._sequence(list if origin in SEQUENCES else origin, arguments[0] if arguments else Any)

        name = hint.text if isinstance(hint, Unresolved) else getattr(hint, "__name__", str(hint))
        return Shape({"$comment": f"unrepresentable: {name}"}, _unchanged)

    def _annotated(self, hint: Any, inner: Any, notes: tuple[Any, ...]) -> Shape:
        is_for_pydantic = any(type(note).__module__.startswith(("pydantic", "annotated_types")) for note in notes)
        shape = self._pydantic(hint) if is_for_pydantic else self.of(inner)
        texts = [note for note in notes if isinstance(note, str)]
        return Shape({**shape.schema, "description": texts[0]}, shape.read) if texts else shape

    def _union(self, hints: list[Any]) -> Shape:
        members = [it for hint in hints for it in _members_of(hint)]
        shapes = [self.of(hint) for hint in dict.fromkeys(members)]
        if len(shapes) == 1 or any(shape.read is _unchanged for shape in shapes):
            return next((shape for shape in shapes if shape.read is _unchanged), shapes[0])
        # `float` would convert an integer that a later member takes as it is.
        ordered = sorted(shapes, key=lambda shape: (shape is SCALARS[type(None)], shape is SCALARS[float]))

        def read(value: Any) -> Any:
            problems = []
            for shape in ordered:
                try:
                    return shape.read(value)
                except BadValue as problem:
                    problems.append(problem)
            raise problems[0]

        return Shape({"anyOf": [shape.schema for shape in shapes]}, read)

    def _sequence(self, build: Callable[[Any], Any], hint: Any) -> Shape:
        item = self.of(hint)

        def read(value: Any) -> Any:
            items = enumerate(_expect(list, value))
            return _attempt(build, [it if type(it) is item.plain else _read_member(at, item, it) for at, it in items])

        return Shape({"type": "array", "items": item.schema}, read)

    def _tuple(self, hints: tuple[Any, ...]) -> Shape:
        items = [self.of(hint) for hint in hints]

        def read(value: Any) -> Any:
            if len(_expect(list, value)) != len(items):
                raise BadValue(f"must have {len(items)} items")
            return tuple(_read_member(at, items[at], it) for at, it in enumerate(value))

        size = {"minItems": len(items), "maxItems": len(items)}
        return Shape({"type": "array", "prefixItems": [item.schema for item in items], **size}, read)

    def _mapping(self, key_hint: Any, item_hint: Any) -> Shape:
        key, item = self.of(key_hint), self.of(item_hint)
        has_numbers = key.schema.get("type") == "integer"

        def read_key(name: str) -> Any:
            if has_numbers and not re.fullmatch(r"0|-?[1-9][0-9]{0,99}", name):
                raise BadValue(f"has the key {name!r}, which is not an integer")
            return _read_member(name, key, int(name) if has_numbers else name)

        def read(value: Any) -> Any:
            return {read_key(name): _read_member(name, item, it) for name, it in _expect(dict, value).items()}

        return Shape({"type": "object", "additionalProperties": item.schema}, read)

    def _class(self, hint: Any) -> Shape:
        cls = typing.get_origin(hint) or hint
        arguments = _arguments_of(hint)

        def bound(fields: list[Field]) -> list[Field]:
            return [it._replace(hint=_substitute(it.hint, arguments)) for it in fields]

        def build() -> Shape:
            if not dataclasses.is_dataclass(cls):
                return self.fields(bound(_keys_of(cls)), Any)
            members = self.fields(bound(_fields_of(cls, self._is_result)))
            return Shape(members.schema, lambda value: _attempt(lambda it: cls(**it), members.read(value)))  # type: ignore[operator]

        return self._named(hint, build)

    def _named(self, cls: Any, build: Callable[[], Shape]) -> Shape:
        """Builds a type that may contain itself. Only then does it become a definition."""
        if cls in self._classes:
            return self._classes[cls]
        if cls in self._references:
            self._recursive.add(cls)
            return self._references[cls]

        is_taken = any(_name_of(other) == _name_of(cls) for other in self._references)
        name = f"{_name_of(cls)}{len(self._references) if is_taken else ''}"
        self._references[cls] = Shape({"$ref": f"#/$defs/{name}"}, lambda value: self._classes[cls].read(value))
        shape = build()
        if cls in self._recursive:
            self._definitions[name] = shape.schema
            shape = Shape(self._references[cls].schema, shape.read)
        self._classes[cls] = shape
        return shape

    def _pydantic(self, hint: Any) -> Shape:
        pydantic: Any = __import__("pydantic")
        adapter = pydantic.TypeAdapter(hint)
        schema = adapter.json_schema(mode="serialization" if self._is_result else "validation")
        definitions = schema.pop("$defs", {})

        def inline(part: Any, parents: tuple[str, ...]) -> Any:
            if isinstance(part, list):
                return [inline(item, parents) for item in part]
            if not isinstance(part, dict):
                return part

            # A discriminator refers to the definitions, and only repeats their constants.
            members = {key: it for key, it in part.items() if key != "discriminator" or "propertyName" not in it}
            name = str(members.get("$ref", "")).rpartition("/")[2]
            if name not in definitions:
                return {key: inline(item, parents) for key, item in members.items()}
            if name in parents:
                self._definitions.update(definitions)
                return members
            del members["$ref"]
            return inline({**definitions[name], **members}, (*parents, name))

        def read(value: Any) -> Any:
            try:
                return adapter.validate_json(json.dumps(value))
            except pydantic.ValidationError as error:
                first = error.errors()[0]
                problem = BadValue(first["msg"])
                problem.path = list(first["loc"])
                raise problem from None

        return Shape(inline(schema, ()), read)


def reader_of(handler: Callable[..., Any]) -> Callable[[Any], Any]:
    """Returns the function that builds an event's data from the hint of the handler's first parameter."""
    function = inspect.unwrap(getattr(handler, "__func__", handler))
    if not inspect.isfunction(function):
        return _unchanged

    first = next(iter(signature_of(handler).parameters), "")
    hint = resolve(annotations_of(function).get(first, Any), function.__globals__)
    shape = Shapes().of(hint)
    is_class = _is_record(typing.get_origin(hint) or hint) or hasattr(hint, "model_json_schema")

    def read(data: Any) -> Any:
        try:
            return shape.read(data)
        except BadValue as error:
            # A loose hint, such as `dict` for an event without data, is no reason to lose the event.
            if not is_class:
                return data
            raise ValueError(f"The event does not match the handler's hint: {error.place('data')}: {error}") from None

    return read


def _is_record(cls: Any) -> bool:
    return isinstance(cls, type) and (dataclasses.is_dataclass(cls) or hasattr(cls, "__required_keys__"))


def _name_of(hint: Any) -> str:
    return str((typing.get_origin(hint) or hint).__name__)


def _arguments_of(hint: Any) -> dict[Any, Any]:
    """Returns `{T: Order}` for `Many[Order]`."""
    return dict(zip(getattr(typing.get_origin(hint), "__parameters__", ()), typing.get_args(hint)))


def _substitute(hint: Any, arguments: dict[Any, Any]) -> Any:
    if isinstance(hint, typing.TypeVar):
        return arguments.get(hint, hint)

    variables = getattr(hint, "__parameters__", ()) if arguments and typing.get_origin(hint) else ()
    return hint[tuple(arguments.get(it, it) for it in variables)] if variables else hint


def _members_of(hint: Any) -> tuple[Any, ...]:
    if typing.get_origin(hint) in UNIONS:
        return typing.get_args(hint)
    return (type(None) if hint is None else hint,)


def _hints_of(cls: Any) -> dict[str, Any]:
    hints = {}
    for base in reversed(cls.__mro__):
        variables = {it.__name__: it for it in getattr(base, "__type_params__", ())}
        namespace = {**vars(sys.modules.get(base.__module__, types)), **variables, base.__name__: base}
        hints.update({name: resolve(hint, namespace) for name, hint in annotations_of(base).items()})
    return hints


def annotations_of(owner: Any) -> dict[str, Any]:
    if sys.version_info >= (3, 14):
        import annotationlib

        return annotationlib.get_annotations(owner, format=annotationlib.Format.FORWARDREF)
    return dict(vars(owner).get("__annotations__", {}) if isinstance(owner, type) else owner.__annotations__)


def signature_of(function: Any) -> inspect.Signature:
    if sys.version_info >= (3, 14):
        import annotationlib

        return inspect.signature(function, annotation_format=annotationlib.Format.FORWARDREF)
    return inspect.signature(function)


def _fields_of(cls: Any, is_result: bool) -> list[Field]:
    hints = _hints_of(cls)
    fields = []
    for it in dataclasses.fields(cls):
        has_default = it.default is not NO_DEFAULT or it.default_factory is not NO_DEFAULT
        if it.init or is_result:
            fields.append(Field(it.name, hints[it.name], is_result or not has_default, it.default))
    return fields


def _keys_of(cls: Any) -> list[Field]:
    fields = []
    for name, hint in _hints_of(cls).items():
        # A TypedDict cannot see these marks in hints that are strings.
        mark = getattr(typing.get_origin(hint), "_name", None)
        is_required = mark == "Required" or (mark != "NotRequired" and name in cls.__required_keys__)
        fields.append(Field(name, hint, is_required))
    return fields


def _property(shape: Shape, field: Field) -> Schema:
    if not field.is_required and field.default is not NO_DEFAULT:
        with contextlib.suppress(BadValue):
            return {**shape.schema, "default": to_json(field.default)}
    return shape.schema


def _choice(values: list[Any]) -> Shape:
    written = [to_json(value) for value in values]
    kinds = {JSON_TYPES.get(type(value)) for value in written}

    def read(value: Any) -> Any:
        for candidate, text in zip(values, written):
            if text == value and isinstance(text, bool) == isinstance(value, bool):
                return candidate
        raise BadValue(f"must be one of {json.dumps(written)}")

    kind = kinds.pop() if len(kinds) == 1 else None
    return Shape({"type": kind, "enum": written} if kind else {"enum": written}, read)


def _unchanged(value: Any) -> Any:
    return value


def _expect(kind: type, value: Any) -> Any:
    if type(value) is not kind:
        raise BadValue(f"expected {kind.__name__}, got {type(value).__name__}")
    return value


def _attempt(build: Callable[[Any], Any], value: Any) -> Any:
    try:
        return build(value)
    except (ValueError, TypeError) as error:
        raise BadValue(str(error)) from None


def _read_member(key: str | int, shape: Shape, value: Any) -> Any:
    try:
        return shape.read(value)
    except BadValue as error:
        error.path.insert(0, key)
        raise


def _plain(kind: type, **keywords: Any) -> Shape:
    return Shape({"type": JSON_TYPES[kind], **keywords}, lambda value: _expect(kind, value), kind)


def _text(parse: Callable[[str], Any], example: str, **keywords: str) -> Shape:
    def read(value: Any) -> Any:
        try:
            return parse(_expect(str, value))
        except (ValueError, ArithmeticError):
            raise BadValue(f"expected {example}") from None

    return Shape({"type": "string", **keywords}, read)


DATE = r"\d{4}-\d\d-\d\d"
TIME = r"\d\d:\d\d(:\d\d(\.\d{1,6}0*)?)?(Z|[-+]\d\d:\d\d(:\d\d)?)?"


def _moment(kind: Any, pattern: str) -> Callable[[str], Any]:
    """`fromisoformat` accepts other forms in each version of Python, and drops nanoseconds."""

    def parse(text: str) -> Any:
        if not re.fullmatch(pattern, text):
            raise ValueError(text)
        padded = re.sub(r"\.\d+", lambda fraction: fraction[0].ljust(7, "0")[:7], text)
        return kind.fromisoformat(padded.replace("Z", "+00:00"))

    return parse


SCALARS: dict[type, Shape] = {
    str: _plain(str),
    bool: _plain(bool),
    type(None): _plain(type(None)),
    int: _plain(int, minimum=-INTEGER_MAX, maximum=INTEGER_MAX),
    float: Shape(
        {"type": "number"}, lambda value: float(value) if type(value) is int else _expect(float, value), float
    ),
    datetime.datetime: _text(
        _moment(datetime.datetime, f"{DATE}T{TIME}"),
        "a date and time such as 2030-01-31T12:00:00Z, precise to at most a microsecond",
        format="date-time",
    ),
    datetime.date: _text(_moment(datetime.date, DATE), "a date such as 2030-01-31", format="date"),
    datetime.time: _text(_moment(datetime.time, TIME), "a time such as 12:00:00", format="time"),
    uuid.UUID: _text(uuid.UUID, "a UUID", format="uuid"),
    decimal.Decimal: _text(decimal.Decimal, 'a decimal number in a string, such as "19.99"', format="decimal"),
    bytes: _text(lambda text: base64.b64decode(text, validate=True), "base64", contentEncoding="base64"),
}
