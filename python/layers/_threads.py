"""Runs functions that are not `async` in threads, and lets those threads use the event loop."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import contextvars
import dataclasses
import inspect
import os
import queue
import threading
from collections.abc import Awaitable
from typing import Any, Callable, TypeVar

from . import _django

IDLE_SECONDS = 60

Work = tuple[concurrent.futures.Future[Any], Callable[[], Any]]
Submit = Callable[[Callable[[], Any]], concurrent.futures.Future[Any]]
Value = TypeVar("Value")


@dataclasses.dataclass
class Waiter:
    """Passes the cancellation of a thread's caller on to the thread's current or next `run_async`."""

    task: asyncio.Task[Any] | None = None
    is_cancel_pending: bool = False
    #: Entered on the event loop for each `run_async`.
    around: Callable[[], contextlib.AbstractContextManager[None]] = contextlib.nullcontext

    def cancel(self) -> None:
        self.is_cancel_pending = not (self.task and self.task.cancel())


CURRENT_WAITER: contextvars.ContextVar[Waiter | None] = contextvars.ContextVar("waiter", default=None)
_service_loop: asyncio.AbstractEventLoop | None = None


class OwnThreads:
    """A pool without a queue, for tasks, whose timeout is already running, and for work that mostly waits."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._idle: list[queue.SimpleQueue[Work]] = []

    def submit(self, function: Callable[[], Any]) -> concurrent.futures.Future[Any]:
        with self._lock:
            inbox = self._idle.pop() if self._idle else None

        future: concurrent.futures.Future[Any] = concurrent.futures.Future()
        future.set_running_or_notify_cancel()
        (inbox or self._start_thread()).put((future, function))
        return future

    def _start_thread(self) -> queue.SimpleQueue[Work]:
        inbox: queue.SimpleQueue[Work] = queue.SimpleQueue()
        try:
            threading.Thread(target=self._serve, args=(inbox,), daemon=True).start()
        except RuntimeError as error:
            fix = "Give the method a concurrency, or raise limits.processes in manifest.json"
            raise RuntimeError(f"Cannot start a thread for this method. {fix}") from error
        return inbox

    def _serve(self, inbox: queue.SimpleQueue[Work]) -> None:
        while True:
            try:
                self._run(inbox.get(timeout=IDLE_SECONDS))
            except queue.Empty:
                with self._lock:
                    # Otherwise `submit` has just chosen this thread.
                    if inbox in self._idle:
                        self._idle.remove(inbox)
                        return
            else:
                with self._lock:
                    self._idle.append(inbox)

    def _run(self, work: Work) -> None:
        future, function = work
        try:
            future.set_result(function())
        except StopIteration as error:
            # A future of asyncio cannot hold this exception, and would never complete.
            failure = RuntimeError("The function raised StopIteration")
            failure.__cause__ = error
            future.set_exception(failure)
        except BaseException as error:
            future.set_exception(error)


OWN_THREADS = OwnThreads()


def set_service_loop(loop: asyncio.AbstractEventLoop | None) -> None:
    global _service_loop
    _service_loop = loop


os.register_at_fork(after_in_child=lambda: set_service_loop(None))


def is_in_event_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


def run_async(awaitable: Awaitable[Value]) -> Value:
    """Does in a plain `def` what `await` does in an `async def`: `run_async(self.proxy.stock.has(item="a"))`.

    The awaitable runs on the service's event loop, so it can use the clients and pools that `initialize` has opened.
    Raises `asyncio.CancelledError` if the call is cancelled.
    """
    if is_in_event_loop():
        raise RuntimeError("run_async would block the event loop. Define this function with async def, and use await")
    if _service_loop is None:
        return asyncio.run(_await_for_thread(awaitable))

    try:
        return asyncio.run_coroutine_threadsafe(_await_for_thread(awaitable), _service_loop).result()
    except concurrent.futures.CancelledError:
        raise asyncio.CancelledError from None


async def _await_for_thread(awaitable: Awaitable[Value]) -> Value:
    waiter = CURRENT_WAITER.get() or Waiter()
    # Threads that the awaitable starts are not the caller's.
    CURRENT_WAITER.set(None)
    waiter.task = asyncio.current_task()
    if waiter.is_cancel_pending:
        waiter.cancel()
    with waiter.around():
        return await awaitable


async def run_in_thread(
    submit: Submit, function: Callable[[], Any], on_abandoned: Callable[[], None] = lambda: None
) -> tuple[asyncio.Future[Any], bool]:
    """Returns the function's outcome as a completed future, and whether the caller was cancelled meanwhile.

    A thread cannot be interrupted, so this lasts until the function has returned, unless it has not started yet.
    """
    context = contextvars.copy_context()
    waiter = Waiter()
    context.run(CURRENT_WAITER.set, waiter)
    work = submit(lambda: context.run(_django.in_thread, function))
    done = asyncio.wrap_future(work)
    is_cancelled = False
    while not done.done():
        try:
            await asyncio.wait([done])
        except asyncio.CancelledError:
            if work.cancel():
                raise
            is_cancelled = True
            waiter.cancel()
            on_abandoned()

    # Reading the exception also keeps asyncio from logging it.
    if done.exception() is None and is_cancelled and inspect.isawaitable(value := done.result()):
        if asyncio.iscoroutine(value):
            value.close()
        raise asyncio.CancelledError
    return done, is_cancelled
