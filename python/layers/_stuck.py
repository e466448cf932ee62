"""Reports the threads that keep running long after their calls have timed out. Python cannot interrupt them."""

from __future__ import annotations

import asyncio
import collections
import time

from ._link import Call, Link

#: A thread counts as stuck this long after its call's deadline.
STUCK_SECONDS = 5
#: A single stuck thread makes the instance unhealthy after this long. Half of all threads do so immediately.
UNHEALTHY_SECONDS = 5 * 60
#: An instance is replaced when half of its threads have been stuck for this long.
REPLACE_SECONDS = 30
CHECK_SECONDS = 1


class StuckThreads:
    def __init__(self, link: Link, threads: int) -> None:
        self._link = link
        self._threads = threads
        #: The method of each cancelled call that still has a thread, and the time from which it counts as stuck.
        self._abandoned: dict[int, tuple[str, float]] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._reported: tuple[str | None, bool] = (None, False)

    def add(self, call: Call, method: str) -> None:
        now = time.monotonic()
        due = now if call.deadline == float("inf") else max(now, call.deadline)
        self._abandoned.setdefault(call.id, (method, due + STUCK_SECONDS))
        self._timer = self._timer or asyncio.get_running_loop().call_later(CHECK_SECONDS, self._check)

    def remove(self, call: Call) -> None:
        self._abandoned.pop(call.id, None)

    def _check(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(CHECK_SECONDS, self._check) if self._abandoned else None
        now = time.monotonic()
        stuck = [(method, now - since) for method, since in self._abandoned.values() if since <= now]

        is_unhealthy = 2 * len(stuck) >= self._threads or any(seconds >= UNHEALTHY_SECONDS for _, seconds in stuck)
        needs_replacing = 2 * sum(seconds >= REPLACE_SECONDS for _, seconds in stuck) >= self._threads
        reason = _reason([method for method, _ in stuck]) if is_unhealthy else None
        if (reason, needs_replacing) != self._reported:
            self._reported = (reason, needs_replacing)
            self._link.send({"type": "stuck", "reason": reason, "needsReplacing": needs_replacing})


def _reason(methods: list[str]) -> str:
    counts = ", ".join(f"{count} in {method}" for method, count in collections.Counter(methods).most_common(5))
    return f"threads are stuck after their calls timed out ({counts}). Set a timeout on what they wait for"
