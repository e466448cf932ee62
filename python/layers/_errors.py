"""The errors that cross the connection to the node."""

from __future__ import annotations

import errno
import os
import socket
import traceback
from collections.abc import Mapping
from typing import Any

from ._values import printable

FRAMES_MAX = 20
LIBRARY_FRAMES_MAX = 8
CAUSES_MAX = 4
MESSAGE_CHARACTERS_MAX = 256 * 1024
OWN_FOLDER = os.path.dirname(__file__) + os.sep


class ServiceError(Exception):
    """An error that is safe to show to the caller, who gets `reason`, the message and `details`.

    Any other exception goes to the service's log, and the caller gets only the trace ID.
    """

    def __init__(self, reason: str, message: str, details: Mapping[str, Any] | None = None) -> None:
        super().__init__(message)
        self.reason = reason
        self.details = dict(details or {})


class CallError(Exception):
    """A failed call through the proxy. `code` is one of docs/reference/errors.md."""

    def __init__(self, code: str, message: str, details: Mapping[str, Any] | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.details = dict(details or {})

    @property
    def reason(self) -> str | None:
        """The reason of the `ServiceError` that the other service has raised."""
        return self.details.get("reason")


class StepError(Exception):
    """A step has raised an exception of the class `name`, which is neither a `ServiceError` nor a `CallError`.

    A saved failure has lost its class, so the first run gets this too, with the real exception as its `__cause__`.
    """

    def __init__(self, name: str, message: str) -> None:
        super().__init__(message)
        self.name = name


class Refusal(CallError):
    """The parameters or the result of the current call are invalid, as opposed to those of a nested call."""


def describe_error(error: BaseException, depth: int = 0) -> dict[str, Any]:
    """Converts an exception to the protocol's error object."""
    members = members_of(error)
    if members[0] is not error:
        return _describe_group(error, members, depth)

    try:
        message = str(error.msg if isinstance(error, SyntaxError) else error)
    except Exception:
        message = "[unreadable]"

    described: dict[str, Any] = {
        "name": type(error).__name__,
        "message": message[:MESSAGE_CHARACTERS_MAX],
        "stack": _frames_of(error),
    }
    if isinstance(error, ServiceError):
        described.update(reason=str(error.reason), details=printable(error.details))
    elif isinstance(error, CallError):
        described.update(code=error.code, details=printable(error.details), isOwn=isinstance(error, Refusal))
    elif isinstance(error, socket.gaierror):
        described["errno"] = "EAI_AGAIN"
    elif isinstance(error, OSError) and error.errno in errno.errorcode:
        described["errno"] = errno.errorcode[error.errno or 0]

    cause = error.__cause__ or (None if error.__suppress_context__ else error.__context__)
    if cause is not None and depth < CAUSES_MAX:
        described["cause"] = describe_error(cause, depth + 1)
    return described


def members_of(error: BaseException) -> list[BaseException]:
    """Returns the errors in an exception group, such as that of a `TaskGroup`. Any other error is its own member."""
    # Before Python 3.11, the class comes from a package.
    if not any(cls.__name__ == "BaseExceptionGroup" for cls in type(error).__mro__):
        return [error]
    return [member for inner in getattr(error, "exceptions") for member in members_of(inner)]  # noqa: B009


def _describe_group(group: BaseException, members: list[BaseException], depth: int) -> dict[str, Any]:
    """A group's own message says nothing. An unexpected member comes first, because only that is logged."""
    unexpected = [it for it in members if not isinstance(it, (ServiceError, CallError))]
    described = describe_error((unexpected or members)[0], depth)
    described["stack"] = [*described["stack"], *_frames_of(group)][:FRAMES_MAX]
    if unexpected and len(members) > 1:
        described["message"] += f" (one of {len(members)} errors in a group)"
    return described


def _frames_of(error: BaseException) -> list[dict[str, Any]]:
    """Lists the frames, innermost first. Those of libraries must not crowd out the service's own."""
    places = [(it.f_code.co_name, it.f_code.co_filename, line) for it, line in traceback.walk_tb(error.__traceback__)]
    if isinstance(error, SyntaxError) and error.filename and error.lineno:
        places.append(("<module>", error.filename, error.lineno))

    frames: list[dict[str, Any]] = []
    for function, file, line in reversed(places):
        is_library = "/lib/python" in file or "/site-packages/" in file
        if file.startswith((OWN_FOLDER, "<")) or (is_library and len(frames) >= LIBRARY_FRAMES_MAX):
            continue
        frames.append({"function": function, "file": file, "line": line or 0})
    return frames[:FRAMES_MAX]
