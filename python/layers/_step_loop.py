"""Orders what the steps of one attempt do on one event loop. docs/internals/python.md gives the reasons."""

from __future__ import annotations

import asyncio
import collections
import concurrent.futures
import contextlib
import threading
from typing import Any, Callable

from ._link import Message

#: After this many iterations of the event loop, a result has passed through several levels of `gather`.
SETTLE_ITERATIONS = 16


class OpenStep:
    """A step, sleep or wait whose outcome the method is still awaiting."""

    def __init__(self, number: int, kind: str, loop: StepLoop) -> None:
        self.number = number
        self.kind = kind
        self.loop = loop
        #: The node's next message about it.
        self.answer: asyncio.Future[Message] = loop.events.create_future()
        self.task = asyncio.current_task()
        #: Whether the node has asked to run its function, and whether that has returned.
        self.has_started = False
        self.has_returned = False
        #: Done when the node needs no further message about it.
        self.reported: concurrent.futures.Future[None] = concurrent.futures.Future()


class StepLoop:
    """Only `schedule` may be called from another thread."""

    def __init__(
        self,
        send: Callable[[Message], None],
        open_steps: dict[int, OpenStep],
        *,
        is_temporary: bool,
    ) -> None:
        self.events = asyncio.get_running_loop()
        self.thread = threading.get_ident()
        #: Held by the step that uses the one thread that this loop can always have.
        self.own_thread = asyncio.Lock()
        self._send = send
        self._open = open_steps
        self._is_temporary = is_temporary
        self._reached: list[Message] = []
        self._turns: collections.deque[tuple[asyncio.Future[None], bool]] = collections.deque()
        self._iterations_left = 0
        #: Set while no step may begin, and no outcome is delivered.
        self.pause: asyncio.Event | None = None

    def schedule(self, callback: Callable[..., None], *arguments: Any) -> None:
        # The loop of `asyncio.run` may have closed.
        with contextlib.suppress(RuntimeError):
            self.events.call_soon_threadsafe(callback, *arguments)

    def reach(self, step: Message) -> None:
        """Steps that begin in the same iteration go in one message, so that the node replays them in order."""
        if not self._reached:
            self.events.call_soon(self._flush)
        self._reached.append(step)

    def send(self, message: Message) -> None:
        self._flush()
        self._send(message)
        self.settle()

    async def turn(self, *, is_failure: bool = False) -> None:
        """Waits until the method has reacted to every earlier outcome."""
        turn = self.events.create_future()
        self._turns.append((turn, is_failure))
        if self._iterations_left == 0:
            self._advance()
        await turn

    def settle(self) -> None:
        """Lets the method react to a change before the next outcome is delivered, or the node hears that it waits."""
        steps = self._open.copy() if len(self._open) <= 1 else None
        if steps is not None and not self._turns and all(it.kind == "step" for it in steps.values()):
            return

        if self._iterations_left == 0:
            self.events.call_soon(self._count_down)
        self._iterations_left = SETTLE_ITERATIONS

    def resume(self) -> None:
        if self.pause:
            self.pause.set()
            self.pause = None
            self.settle()

    def _flush(self) -> None:
        if self._reached:
            steps, self._reached = self._reached, []
            self._send({"action": "reach", "steps": steps})
            self.settle()

    def _count_down(self) -> None:
        self._iterations_left -= 1
        if self._iterations_left > 0:
            self.events.call_soon(self._count_down)
        else:
            self._advance()

    def _advance(self) -> None:
        if self.pause:
            return

        while self._turns and self._turns[0][0].cancelled():
            self._turns.popleft()

        if not self._turns:
            steps = self._open.copy()
            if any(it.kind != "step" for it in steps.values()) and not self._reached:
                self._send({"action": "blocked", "numbers": list(steps)})
            return

        # The failure may end `asyncio.run`, which would cancel the steps beside it.
        turn, is_failure = self._turns[0]
        if is_failure and self._is_temporary and self._is_running_a_step():
            return

        self._turns.popleft()
        turn.set_result(None)
        self.settle()

    def _is_running_a_step(self) -> bool:
        return any(it.loop is self and it.has_started and not it.has_returned for it in self._open.copy().values())
