"""Describes a service's methods to the node, and converts their parameters and results."""

from __future__ import annotations

import inspect
import os
import typing
from typing import Any

from ._errors import Refusal
from ._link import Message
from ._shapes import NO_DEFAULT, Field, Shapes, annotations_of, resolve, signature_of
from ._values import BadValue, to_json
from .service import has_around_call


class Method:
    def __init__(self, cls: type, name: str, function: Any, folder: str) -> None:
        self.name = name
        self._folder = folder
        self.definition = inspect.getattr_static(cls, name)
        self._options = function._service_method
        self._function = inspect.unwrap(function)
        self.is_async = inspect.iscoroutinefunction(function)
        self.is_async_stream = any(map(inspect.isasyncgenfunction, (function, self._function)))
        self.is_stream = self.is_async_stream or inspect.isgeneratorfunction(self._function)
        if self._options.get("cacheTtlMs") and has_around_call(cls):
            fix = "Remove cache_ttl or around_call"
            raise TypeError(f"{name} has cache_ttl, but cached results would bypass around_call. {fix} ({self._place})")

        classes = {key: it for key, it in vars(cls).items() if isinstance(it, type)}
        namespace = {**self._function.__globals__, **classes}
        self._hints = {key: resolve(hint, namespace) for key, hint in annotations_of(self._function).items()}

        # A publisher may add fields to an event that this method does not need.
        shapes = Shapes(is_closed="on" not in self._options)
        has_self = not isinstance(self.definition, staticmethod)
        self._params = shapes.fields(*self._parameters(has_self))
        self._params_schema = shapes.document(self._params)

    def describe(self) -> Message:
        described = {"name": self.name, **to_json(self._options), "params": self._params_schema}
        hint = self._hints.get("return", Any)
        if self.is_stream:
            described["stream"] = True
            hint = (*typing.get_args(hint), Any)[0]

        shapes = Shapes(is_result=True)
        if hint is not Any:
            described["item" if self.is_stream else "result"] = shapes.document(shapes.of(hint))
        return described

    def read_params(self, params: Any) -> Any:
        try:
            return self._params.read(params)
        except BadValue as error:
            issue = {"path": error.place(), "message": str(error)}
            raise Refusal("P2P_RPC_INVALID_PARAMS", f"{error.place()}: {error}", {"issues": [issue]}) from None

    def write_result(self, result: Any) -> Any:
        try:
            return to_json(result)
        except BadValue as error:
            raise Refusal("P2P_RPC_INVALID_RESULT", f"{error.place('result')} {error} ({self._place})") from None

    @property
    def _place(self) -> str:
        code = self._function.__code__
        return f"{code.co_filename.removeprefix(self._folder + os.sep)}:{code.co_firstlineno}"

    def _parameters(self, has_self: bool) -> tuple[list[Field], Any]:
        """Returns the named parameters, and the hint of `**kwargs`."""
        fields = []
        rest = NO_DEFAULT
        for it in list(signature_of(self._function).parameters.values())[has_self:]:
            hint = self._hints.get(it.name, Any)
            if it.kind is it.POSITIONAL_ONLY:
                raise TypeError(f"{self.name} must accept its parameter {it.name} by name ({self._place})")
            if any(cls.__name__ == "FieldInfo" for cls in type(it.default).__mro__):
                fix = f"Write {it.name}: Annotated[TYPE, Field(...)] = DEFAULT"
                raise TypeError(f"{self.name} has pydantic's Field as the default of {it.name}. {fix} ({self._place})")
            if it.kind is it.VAR_KEYWORD:
                rest = hint
            elif it.kind is not it.VAR_POSITIONAL:
                is_required = it.default is it.empty
                fields.append(Field(it.name, hint, is_required, NO_DEFAULT if is_required else it.default))
        return fields, rest
