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


class Refusal(CallError):
    """The parameters or the result of the current call are invalid, as opposed to those of a nested call."""


def describe_error(error: BaseException, depth: int = 0) -> dict[str, Any]:
    """Converts an exception to the protocol's error object."""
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
