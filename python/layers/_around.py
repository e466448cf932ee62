"""Runs a method inside the service's `around_call`."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Coroutine
from typing import Any, Callable, NamedTuple

from ._clients import Event
from ._link import Call
from ._threads import run_async

#: Awaits an `async` function, and gives any other a thread.
Runner = Callable[[Callable[[], Any]], Coroutine[Any, Any, Any]]


class IncomingCall(NamedTuple):
    """A call, task or event, as `around_call` sees it."""

    #: The name of the method, or of the function that was passed to `events.subscribe`.
    method: str
    #: The validated parameters that the caller has given. For such a function, the event's data is under `data`.
    params: dict[str, Any]
    call: Call
    #: Set only for such a function.
    event: Event | None = None


def is_async(function: Callable[..., Any]) -> bool:
    """A decorator may hide an `async` function in a plain one."""
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(inspect.unwrap(function))


async def surround(around: Callable[..., Any], incoming: IncomingCall, method: Callable[[], Any], run: Runner) -> Any:
    if is_async(around):
        return await around(incoming, functools.partial(run, method))

    def run_here() -> Any:
        result = method()
        return run_async(result) if inspect.isawaitable(result) else result

    return await run(functools.partial(around, incoming, run_here))
