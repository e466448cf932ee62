"""Runs a generator from start to end in one asyncio task or one thread, so that it keeps its context."""

from __future__ import annotations

import asyncio
import base64
import collections
import contextlib
from collections.abc import AsyncGenerator, Generator
from typing import Any, Callable

from ._attempt import Attempt
from ._link import Call, Link, Message
from ._threads import run_async


class Stream:
    """Answers the request that opens a stream, and then each `next` request with one item."""

    def __init__(self, link: Link, call: Call, convert: Callable[[Any], Any]) -> None:
        self._link = link
        self._call = call
        self._convert = convert
        #: The requests that have no response yet.
        self.requests = collections.deque([call.id])
        self._asked = asyncio.Event()
        self._is_open = False

    def ask(self, request: int) -> None:
        self.requests.append(request)
        self._asked.set()

    async def open(self) -> None:
        if not self._is_open:
            self._is_open = True
            self._respond({"isStream": True})
        await self.wait_for_reader()

    async def send(self, item: Any) -> None:
        """Returns when the reader wants another item."""
        await self.wait_for_reader()
        if isinstance(item, (bytes, bytearray, memoryview)):
            self._respond({"value": base64.b64encode(item).decode(), "isBytes": True})
        else:
            self._respond({"value": self._convert(item)})
        await self.wait_for_reader()

    async def wait_for_reader(self) -> None:
        if self._call.is_cancelled:
            raise asyncio.CancelledError
        while not self.requests:
            self._asked.clear()
            await self._asked.wait()

    def _respond(self, response: Message) -> None:
        self._link.send({"type": "result", "id": self.requests[0], **response})
        self.requests.popleft()


class UnreadStream:
    """Nobody reads the items of a stream that runs as a task, but each shows that it is making progress."""

    def __init__(self, attempt: Attempt) -> None:
        self._attempt = attempt

    async def open(self) -> None:
        pass

    async def send(self, _: Any) -> None:
        self._attempt.extend_timeout()
        await asyncio.sleep(0)


async def run_generator(
    start: Callable[[], AsyncGenerator[Any, None]], stream: Stream | UnreadStream, call: Call
) -> None:
    await stream.open()
    items = start()
    try:
        step = items.__anext__()
        while True:
            item = await step
            try:
                await stream.send(item)
                step = items.__anext__()
            except asyncio.CancelledError as error:
                if call.is_cancelled:
                    raise
                # A timeout or task group around the `yield` has cancelled this task, and must see that.
                step = items.athrow(error)
    except StopAsyncIteration:
        pass
    finally:
        await items.aclose()


def run_plain_generator(start: Callable[[], Generator[Any, None, None]], stream: Stream | UnreadStream) -> None:
    run_async(stream.open())
    with contextlib.closing(start()) as items:
        for item in items:
            run_async(stream.send(item))
