"""Runs functions that are not `async` in threads."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextvars
import inspect
import queue
import threading
from typing import Any, Callable

IDLE_SECONDS = 60

Work = tuple[concurrent.futures.Future[Any], Callable[[], Any]]


class TaskThreads:
    """A pool without a queue, because a task's timeout is already running. The node limits the number of tasks."""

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
            raise RuntimeError(f"Cannot start a thread for this task. {fix}") from error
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


async def run_in_thread(
    submit: Callable[[Callable[[], Any]], concurrent.futures.Future[Any]], function: Callable[[], Any]
) -> tuple[asyncio.Future[Any], bool]:
    """Returns the function's outcome as a completed future, and whether the caller was cancelled meanwhile.

    A thread cannot be interrupted, so this lasts until the function has returned, unless it has not started yet.
    """
    context = contextvars.copy_context()
    work = submit(lambda: context.run(function))
    done = asyncio.wrap_future(work)
    is_cancelled = False
    while not done.done():
        try:
            await asyncio.wait([done])
        except asyncio.CancelledError:
            if work.cancel():
                raise
            is_cancelled = True

    # Reading the exception also keeps asyncio from logging it.
    if done.exception() is None and is_cancelled and inspect.isawaitable(value := done.result()):
        if asyncio.iscoroutine(value):
            value.close()
        raise asyncio.CancelledError
    return done, is_cancelled
