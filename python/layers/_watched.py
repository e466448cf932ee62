"""Notices a result that nobody awaits."""

from __future__ import annotations

import contextvars
from collections.abc import Coroutine, Generator
from typing import Any, Callable


class Watched(Coroutine[Any, Any, Any]):
    """Calls `if_dropped` where a native coroutine would warn. `asyncio.run` and `create_task` accept it as one."""

    def __init__(self, coroutine: Coroutine[Any, Any, Any], if_dropped: Callable[[], None] = lambda: None) -> None:
        self._coroutine = coroutine
        self._if_dropped = if_dropped
        self._context = contextvars.copy_context()
        self._is_used = False

    def __await__(self) -> Generator[Any, None, Any]:
        return self._use().__await__()

    def send(self, value: Any, /) -> Any:
        return self._use().send(value)

    def throw(self, /, *error: Any) -> Any:
        return self._use().throw(*error)

    def close(self) -> None:
        self._use().close()

    def __del__(self) -> None:
        if not self._is_used:
            self._coroutine.close()
            self._context.run(self._if_dropped)

    def _use(self) -> Coroutine[Any, Any, Any]:
        self._is_used = True
        return self._coroutine
