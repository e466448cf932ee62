"""The interface of a running task. `_attempt.py` implements it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Callable, NamedTuple, TypedDict

from ._errors import CallError

#: How a method's tasks are retried. `delays` are in seconds, and `except` lists reasons of a `ServiceError`.
RetryPolicy = TypedDict(
    "RetryPolicy", {"attempts": int, "delays": Sequence[float], "except": Sequence[str]}, total=False
)


class TaskStep(NamedTuple):
    #: The same each time this step of this task runs, and different for every other. Use it as an idempotency key.
    id: str


class RunningTask:
    """The task that a method is running.

    After a sleep, a failure or a deploy, the method runs again from its start, and each saved step returns its saved
    value. Everything that has an effect therefore belongs in a step.

    This base class is the task of a direct call. Its steps raise, because nothing would resume them after a crash.
    """

    #: 1, plus the number of attempts that have failed. It is 0 if the method was called directly.
    attempt = 0

    @property
    def id(self) -> str:
        raise _not_a_task("id")

    async def step(self, name: str, function: Callable[..., Any]) -> Any:
        """Runs `function` and saves its value as JSON, unless a value is already saved under this name.

        The function gets a `TaskStep` if it requires an argument. It runs in a thread, unless it is `async`.
        """
        raise _not_a_task("step")

    async def sleep(self, name: str, seconds: float) -> None:
        """Pauses the task. The method is cancelled meanwhile, so it holds no thread."""
        raise _not_a_task("sleep")

    async def wait_for(self, name: str, *, timeout: float | None = None) -> Any:
        """Pauses the task until it gets a signal with this name. Returns the signal's data, or None at the timeout."""
        raise _not_a_task("wait_for")

    def progress(self, value: Any) -> None:
        """Sets the JSON value that `tasks.get` shows as the task's progress. It does nothing in a direct call."""


NO_TASK = RunningTask()


def describe_retry(retry: Any) -> dict[str, Any]:
    """Converts a `RetryPolicy` to the option that the node checks."""
    if not isinstance(retry, Mapping) or not set(retry) <= set(RetryPolicy.__annotations__):
        raise TypeError('retry must be a dict with "attempts", "delays" or "except", such as {"attempts": 5}')

    described = dict(retry)
    if "delays" in described:
        delays = described.pop("delays")
        if not isinstance(delays, (list, tuple)) or not all(isinstance(it, (int, float)) for it in delays):
            raise TypeError('"delays" of retry must be a list of seconds, such as [1, 60]')
        described["delaysMs"] = [round(it * 1000) for it in delays]
    return described


def _not_a_task(member: str) -> CallError:
    cause = f"task.{member} works only in a task, and this code is not running as one"
    fix = "Queue the method with proxy.SERVICE.later.METHOD, and wait for it with tasks.result if you need to"
    return CallError("P2P_TASK_INVALID", f"{cause}. {fix}")
