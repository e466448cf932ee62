"""One attempt of a task. The node decides which steps run, and when the task sleeps."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import inspect
import itertools
import json
import threading
import time
from collections.abc import Awaitable, Iterator
from typing import Any, Callable

from ._errors import CallError, ServiceError, StepError, describe_error, members_of
from ._link import Call, Link, Message
from ._step_loop import OpenStep, StepLoop
from ._task import RunningTask, TaskStep
from ._threads import CURRENT_WAITER, OWN_THREADS, run_in_thread
from ._values import BadValue, to_json

SECONDS_MAX = 366 * 24 * 60 * 60
#: More than the node accepts, so that it still refuses a name that was cut.
NAME_CHARACTERS_MAX = 256
#: The threads that all tasks share for their parallel steps. Without one, a task's steps take turns in its own.
SPARE_THREADS = threading.Semaphore(128)
CANCELLED_STEP = {"name": "CancelledError", "message": "the step was cancelled", "stack": []}

#: The step whose function is running.
CURRENT_STEP: contextvars.ContextVar[tuple[Attempt, int] | None] = contextvars.ContextVar("step", default=None)


class Attempt(RunningTask):
    def __init__(self, link: Link, call: Call, described: Message) -> None:
        self.attempt = described["attempt"]
        self._link = link
        self._call = call
        self._described = described
        self._host = asyncio.get_running_loop()
        self._root = asyncio.current_task()
        self._thread: int | None = None
        self._numbers = itertools.count(1)
        self._open: dict[int, OpenStep] = {}
        self._loops: dict[asyncio.AbstractEventLoop, StepLoop] = {}
        #: The exceptions that steps have raised in the method, with the steps' numbers.
        self._raised: list[tuple[BaseException, int]] = []
        self._is_over = False
        #: The number of `run_async` calls that the method is waiting for.
        self._thread_awaits = 0

    @property
    def id(self) -> str:
        return str(self._described["id"])

    async def step(self, name: str, function: Callable[..., Any]) -> Any:
        if not callable(function):
            if inspect.iscoroutine(function):
                function.close()
            await self._refuse(f'Step "{name}" needs a function to run. Write lambda: work(), and not work()')

        await self._until_resumed()
        with self._reach("step", name) as step:
            answer = await step.answer
            if "stepId" not in answer:
                return await self._outcome(step, answer)

            step.answer = step.loop.events.create_future()
            await self._run_step(step, function, TaskStep(answer["stepId"]))
            return await self._outcome(step, await step.answer)

    async def sleep(self, name: str, seconds: float) -> None:
        await self._wait("sleep", name, await self._milliseconds(f'The duration of sleep "{name}"', seconds))

    async def wait_for(self, name: str, *, timeout: float | None = None) -> Any:
        what = f'The timeout of wait_for "{name}"'
        return await self._wait("wait", name, None if timeout is None else await self._milliseconds(what, timeout))

    def progress(self, value: Any) -> None:
        try:
            sendable = to_json(value)
        except BadValue as error:
            raise CallError("P2P_TASK_INVALID", f"{error.place('progress')} {error}") from None

        size = len(json.dumps(sendable, separators=(",", ":"), ensure_ascii=False).encode("utf-8", "backslashreplace"))
        if size > (limit := self._described["progressBytesMax"]):
            raise CallError("P2P_TASK_INVALID", f"The progress has {size} bytes, and the limit is {limit}")
        self._send({"action": "progress", "value": sendable})

    async def run(self, method: Callable[[], Awaitable[Any]]) -> Message:
        """Runs the method, and waits for the steps that it has left running. Returns how the attempt has ended."""
        try:
            return _converted(await method(), "result")
        except Exception as error:
            # The node knows whether that step would fail again.
            if number := self._step_of(error):
                return {"failedStep": number}
            raise
        finally:
            await self._finish()

    async def run_function(self, function: Callable[[], Any]) -> Any:
        """A thread that returns after the attempt's timeout has still done its work."""
        try:
            if inspect.iscoroutinefunction(function):
                return await function()

            done, _ = await run_in_thread(OWN_THREADS.submit, functools.partial(self._run_plain, function))
            return await _awaited(done.result())
        except Exception as error:
            # Other branches may go on while `around_call` cleans up.
            if number := self._step_of(error):
                self._send({"action": "uncaught", "number": number})
            raise
        finally:
            self._resume()

    def extend_timeout(self) -> None:
        self._send({"action": "item"})

    def receive(self, message: Message) -> None:
        if message.get("isSuspended"):
            self._suspend()
            return

        self._call.deadline = time.monotonic() + message["timeoutMs"] / 1000
        answers: dict[StepLoop, list[tuple[OpenStep, Message]]] = {}
        for answer in message["answers"]:
            step = self._open.get(answer["number"])
            if step:
                step.has_started = step.has_started or "stepId" in answer
                answers.setdefault(step.loop, []).append((step, answer))
            else:
                for loop in self._loops.copy().values():
                    loop.schedule(loop.settle)

        for loop, own in answers.items():
            loop.schedule(_deliver, own)

    def _run_plain(self, method: Callable[[], Any]) -> Any:
        self._thread = threading.get_ident()
        if waiter := CURRENT_WAITER.get():
            waiter.around = self._awaited_by_thread
        return method()

    @contextlib.contextmanager
    def _awaited_by_thread(self) -> Iterator[None]:
        """Pauses the other branches after a step's failure, until it is known whether the thread catches it."""
        self._resume()
        self._thread_awaits += 1
        try:
            yield
        except Exception as error:
            if self._thread_awaits == 1 and self._step_of(error):
                self._step_loop().pause = asyncio.Event()
            raise
        finally:
            self._thread_awaits -= 1

    async def _until_resumed(self) -> None:
        if asyncio.get_running_loop() is not self._host:
            # The thread has gone on in an event loop of its own.
            self._host.call_soon_threadsafe(self._resume)
        elif pause := self._step_loop().pause:
            await pause.wait()

    def _resume(self) -> None:
        if loop := self._loops.get(self._host):
            loop.resume()

    def _step_of(self, error: Exception) -> int | None:
        """Returns the number of the step that has raised this error."""
        first = members_of(error)[0]
        return next((number for raised, number in reversed(self._raised) if raised is first), None)

    @contextlib.contextmanager
    def _reach(self, kind: str, name: Any, milliseconds: float | None = None) -> Iterator[OpenStep]:
        step = OpenStep(next(self._numbers), kind, self._step_loop())
        self._open[step.number] = step
        # Checked after the step is listed, because another thread may be cancelling those that are.
        if self._is_over:
            del self._open[step.number]
            raise asyncio.CancelledError

        outer = CURRENT_STEP.get()
        step.loop.reach(
            {
                "number": step.number,
                "kind": kind,
                "name": name[:NAME_CHARACTERS_MAX] if isinstance(name, str) else "",
                "ms": milliseconds,
                "within": outer[1] if outer and outer[0] is self else None,
            }
        )
        try:
            yield step
        finally:
            del self._open[step.number]
            if kind == "step" and not step.reported.done():
                self._report(step, {"error": CANCELLED_STEP})
            if not step.loop.events.is_closed():
                step.loop.settle()

    def _step_loop(self) -> StepLoop:
        events = asyncio.get_running_loop()
        if events not in self._loops:
            for closed in [it for it in self._loops.copy() if it.is_closed()]:
                self._loops.pop(closed, None)
            self._loops[events] = StepLoop(self._send, self._open, is_temporary=events is not self._host)
        return self._loops[events]

    async def _wait(self, kind: str, name: str, milliseconds: float | None) -> Any:
        await self._until_resumed()
        with self._reach(kind, name, milliseconds) as step:
            return await self._outcome(step, await step.answer)

    async def _refuse(self, message: str) -> None:
        """Has the node raise the error, so that it ends the task even if the method catches it."""
        await self._wait("mistake", message, None)

    async def _milliseconds(self, what: str, seconds: Any) -> float:
        if not isinstance(seconds, (int, float)) or not seconds <= SECONDS_MAX:
            await self._refuse(f"{what} must be a number of seconds, up to 366 days")
        return round(max(0, float(seconds)) * 1000)

    async def _outcome(self, step: OpenStep, answer: Message) -> Any:
        if not step.reported.done():
            step.reported.set_result(None)

        await step.loop.turn()
        if "error" not in answer:
            return answer.get("value")

        error = _error_of(answer["error"])
        self._raised.append((error, step.number))
        raise error

    async def _run_step(self, step: OpenStep, function: Callable[..., Any], argument: TaskStep) -> None:
        try:
            value = await self._call_step(step, function, argument)
        except Exception as error:
            # The node saves a failure when it hears of another step, so the method must get it first.
            try:
                await step.loop.turn(is_failure=True)
            finally:
                self._report(step, {"error": describe_error(error)})

            if isinstance(error, (ServiceError, CallError)):
                self._raised.append((error, step.number))
                raise
            described = describe_error(error)
            failure = StepError(described["name"], ": ".join(filter(None, (described["name"], described["message"]))))
            self._raised.append((failure, step.number))
            raise failure from error

        self._report(step, _converted(value, "value"))

    async def _call_step(self, step: OpenStep, function: Callable[..., Any], argument: TaskStep) -> Any:
        work = functools.partial(function, argument) if _requires_argument(function) else function
        token = CURRENT_STEP.set((self, step.number))
        try:
            if inspect.iscoroutinefunction(function):
                return await work()

            async with contextlib.AsyncExitStack() as held:
                if SPARE_THREADS.acquire(blocking=False):
                    held.callback(SPARE_THREADS.release)
                else:
                    await held.enter_async_context(step.loop.own_thread)
                done, is_cancelled = await run_in_thread(OWN_THREADS.submit, work)
            if not is_cancelled:
                return await _awaited(done.result())

            # The thread has done its work all the same, and must not do it again.
            error = done.exception()
            self._report(step, {"error": describe_error(error)} if error else _converted(done.result(), "value"))
            raise asyncio.CancelledError
        finally:
            step.has_returned = True
            CURRENT_STEP.reset(token)

    def _report(self, step: OpenStep, outcome: Message) -> None:
        message = {"action": "end", "number": step.number}
        try:
            step.loop.send({**message, **outcome})
        except CallError as error:
            if "error" in outcome:
                step.loop.send({**message, "error": {**outcome["error"], "details": {}, "cause": None}})
            else:
                step.loop.send({**message, "invalid": str(error)})
        finally:
            step.reported.set_result(None)

    def _send(self, message: Message) -> None:
        self._link.notify({"type": "task", "attempt": self._described["number"], **message}, self._call)

    def _suspend(self) -> None:
        """Cancels the whole method. `gather` or `wait` could take an exception of only the sleep for its outcome."""
        if self._is_over:
            return

        self._is_over = True
        if self._root:
            self._root.cancel()
        for loop in {it.loop for it in self._open.copy().values()}:
            if loop.thread == self._thread:
                loop.schedule(_cancel_all)
        self._cancel_open_steps()

    async def _finish(self) -> None:
        self._is_over = True
        while running := [it for it in self._open.copy().values() if it.has_started and not it.reported.done()]:
            for step in running:
                if self._call.is_cancelled and step.task:
                    step.loop.schedule(_cancel, step.task)

            # A cancellation leads to another round, which passes it on.
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.wait([asyncio.wrap_future(it.reported) for it in running])
        self._cancel_open_steps()

    def _cancel_open_steps(self) -> None:
        for step in self._open.copy().values():
            step.loop.schedule(lambda it: _cancel(it.answer), step)


async def _awaited(value: Any) -> Any:
    """A lambda or a decorator may hide an `async` function in a plain one."""
    return await value if inspect.isawaitable(value) else value


def _deliver(answers: list[tuple[OpenStep, Message]]) -> None:
    for step, answer in answers:
        if not step.answer.done():
            step.answer.set_result(answer)


def _cancel(future: asyncio.Future[Any]) -> None:
    future.cancel()


def _cancel_all() -> None:
    for task in asyncio.all_tasks():
        task.cancel()


def _requires_argument(function: Callable[..., Any]) -> bool:
    """A parameter with a default does not count, because `lambda item=item: ...` is common in loops."""
    try:
        inspect.signature(function).bind()
    except TypeError:
        return True
    except ValueError:
        pass
    return False


def _converted(value: Any, root: str) -> Message:
    """The work is done, so a value that cannot be converted must not look like a failure."""
    try:
        return {"value": to_json(value)}
    except BadValue as error:
        return {"invalid": f"{error.place(root)} {error}"}
    except Exception as error:
        return {"invalid": f"converting it raised {type(error).__name__}"}


def _error_of(described: Message) -> Exception:
    if "reason" in described:
        return ServiceError(described["reason"], described["message"])
    if "code" in described:
        return CallError(described["code"], described["message"], described.get("details"))
    return StepError(described["name"], described["message"])
