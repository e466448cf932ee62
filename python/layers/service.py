"""What a Python service imports. Its `main.py` defines a subclass of `BaseService` named `Run`."""

from __future__ import annotations

import contextvars
import dataclasses
import enum
import inspect
import logging
import os
import threading
import time
from collections.abc import Awaitable, Sequence
from typing import Any, Callable, Literal, NamedTuple, TypeVar, overload

from ._around import IncomingCall
from ._clients import Event, Events, Proxy, Tasks, milliseconds
from ._errors import CallError, ServiceError, StepError
from ._link import CURRENT_CALL, Call, Link
from ._metrics import Metrics
from ._task import NO_TASK, RetryPolicy, RunningTask, TaskStep, describe_retry
from ._threads import run_async

__all__ = [
    "BaseService",
    "Call",
    "CallError",
    "Event",
    "IncomingCall",
    "RetryPolicy",
    "RunningTask",
    "ServiceError",
    "ServiceInfo",
    "ServiceStatus",
    "StepError",
    "TaskStep",
    "current_call",
    "current_task",
    "run_async",
    "service_method",
]

Function = TypeVar("Function", bound=Callable[..., Any])


class ServiceStatus(enum.Enum):
    NOT_INITIALIZED = "not_initialized"
    INITIALIZING = "initializing"
    RUNNING = "running"
    STOPPING = "stopping"
    STOPPED = "stopped"
    ERROR = "error"


@dataclasses.dataclass
class ServiceInfo:
    """Set the fields in the constructor or in `initialize`. The version in manifest.json takes precedence."""

    name: str
    version: str = "1.0.0"
    description: str = ""
    exposed_methods: list[str] = dataclasses.field(default_factory=list)
    metadata: dict[str, Any] = dataclasses.field(default_factory=dict)


class NodeConfig(NamedTuple):
    node_id: str = "standalone"
    coordinator_mode: bool = False


class Context:
    """Describes the node. Its components are in another process, so `get_shared` finds none of them."""

    def __init__(self, config: NodeConfig) -> None:
        self.config = config
        self._requested: set[str] = set()

    def get_shared(self, key: str, default: Any = None) -> Any:
        if key not in self._requested:
            self._requested.add(key)
            text = "context.get_shared(%r) returns nothing, because a service cannot reach into its node. Use the proxy"
            logging.getLogger(__name__).warning(text, key)
        return default


@dataclasses.dataclass
class Runtime:
    """What the node provides. The defaults are for a service that a test creates."""

    link: Link | None = None
    node: NodeConfig = dataclasses.field(default_factory=NodeConfig)
    config: Any = dataclasses.field(default_factory=dict)
    secrets: dict[str, str] = dataclasses.field(default_factory=dict)
    data_directory: str = ""

    def __post_init__(self) -> None:
        self.proxy = Proxy(self.link)
        self.events = Events(self.link)
        self.metrics = Metrics()


#: Set while the host constructs the service, whose constructor has no parameter for it.
STARTING_RUNTIME: contextvars.ContextVar[Runtime | None] = contextvars.ContextVar("runtime", default=None)


class BaseService:
    """Base class of a service. Mark each callable method with `@service_method`.

    Set the class attribute `CONFIG` to a dataclass, a TypedDict or a pydantic model to have the configuration checked
    at each deploy. `self.config` is then an instance of it.
    """

    events: Events
    tasks: Tasks
    config: Any
    secrets: dict[str, str]
    #: A writable directory that is kept across updates.
    data_directory: str

    def __init__(self, service_name: str, proxy_client: Any = None) -> None:
        runtime = self.__runtime = STARTING_RUNTIME.get() or Runtime()
        self.__started = time.monotonic()
        self.service_name = service_name
        self.status = ServiceStatus.NOT_INITIALIZED
        self.logger = logging.getLogger(f"Service.{service_name}")
        self.proxy: Proxy = runtime.proxy if proxy_client is None else proxy_client
        self.metrics = runtime.metrics
        self.context = Context(runtime.node)

        # A service from version 2 may have methods or properties with the names that are new.
        for name in ("events", "config", "secrets", "data_directory"):
            if not hasattr(type(self), name):
                setattr(self, name, getattr(runtime, name))

        # A service may keep its asyncio tasks under this name.
        if not hasattr(type(self), "tasks") and "tasks" not in vars(self):
            self.tasks = Tasks(self.proxy)

        public = [name for name, it in marked_methods(type(self)).items() if it._service_method.get("public", True)]
        description = inspect.cleandoc(type(self).__doc__ or "")
        self.info = ServiceInfo(service_name, description=description, exposed_methods=public)

    def initialize(self) -> Awaitable[None] | None:
        """Runs once before the first call, and may be `async`. If it raises, the service fails to start."""
        return _Done()

    def cleanup(self) -> Awaitable[None] | None:
        """Runs once after the last call, and may be `async`."""
        return _Done()

    def reconfigure(self) -> Awaitable[None] | None:
        """With `"reload": "signal"`, runs after `config` or `secrets` have changed. Raising rolls the change back."""
        return _Done()

    def around_call(self, incoming: IncomingCall, next: Callable[[], Any]) -> Any:
        """Override this to wrap every call, task, event and stream. What it returns or raises goes to the caller.

        An `async def` runs on the event loop, and awaits `next()`. A plain `def` runs in the thread of a plain method,
        and its `next()` returns the result. For a stream, `next()` lasts until the stream has ended.
        """
        return next()

    def report_health(self, health: Literal["healthy", "failing"], reason: str | None = None) -> None:
        """Calls prefer healthy instances to a failing one."""
        if self.__runtime.link:
            self.__runtime.link.send({"type": "health", "health": health, "reason": reason and str(reason)})

    def forget_results(self) -> None:
        """Clears this node's cached results of the methods with `cache_ttl`."""
        if self.__runtime.link:
            self.__runtime.link.send({"type": "forget-results"})

    def set_proxy(self, proxy_client: Any) -> bool:
        self.proxy = proxy_client
        return proxy_client is not None

    def on_proxy_set(self, callback: Callable[[], Any]) -> None:
        """Has the node run `callback` before `initialize`."""
        self._on_proxy_set = callback

    def get_health_report(self) -> dict[str, Any]:
        return {
            "service_name": self.service_name,
            "status": self.status.value,
            "uptime_seconds": time.monotonic() - self.__started,
            "pid": os.getpid(),
            "thread_count": threading.active_count(),
            "timestamp": time.time(),
            "metrics_summary": {kind: len(names) for kind, names in self.__runtime.metrics.snapshot().items()},
        }


class _Done:
    """Lets an override call its base method with or without `await`."""

    def __await__(self) -> Any:
        return iter(())


def current_call() -> Call | None:
    """Returns the caller, subject, trace ID and deadline of the call or event that is being handled.

    An asyncio task that outlives its call gets neither caller nor subject, because it may work for other users by now.
    """
    call = CURRENT_CALL.get()
    return dataclasses.replace(call, caller=None, subject=None) if call and call.has_ended else call


def current_task() -> RunningTask:
    """Returns the task that is running, with its steps, sleeps and waits. They raise in a direct call."""
    call = CURRENT_CALL.get()
    return call.task if call else NO_TASK


@overload
def service_method(description: Function, /) -> Function: ...
@overload
def service_method(
    description: str = "",
    public: bool | None = None,
    cache_ttl: float = 0,
    requires_auth: bool = True,
    track_metrics: bool = True,
    *,
    on: str | Sequence[str] | None = None,
    timeout: float = 30,
    idempotent: bool = False,
    callers: Sequence[str] | None = None,
    required_role: Literal["viewer", "operator", "admin"] | None = None,
    rate: tuple[float, int] | None = None,
    concurrency: int | None = None,
    queue: int | None = None,
    shared_cache: bool = False,
    former_names: Sequence[str] | None = None,
    retry: RetryPolicy | None = None,
) -> Callable[[Function], Function]: ...
def service_method(
    description: Any = "",
    public: bool | None = None,
    cache_ttl: float = 0,
    requires_auth: bool = True,
    track_metrics: bool = True,
    *,
    on: str | Sequence[str] | None = None,
    timeout: float = 30,
    idempotent: bool = False,
    callers: Sequence[str] | None = None,
    required_role: str | None = None,
    rate: tuple[float, int] | None = None,
    concurrency: int | None = None,
    queue: int | None = None,
    shared_cache: bool = False,
    former_names: Sequence[str] | None = None,
    retry: RetryPolicy | None = None,
) -> Any:
    """Makes a method callable. Its type hints become its schema, and a generator becomes a stream.

    The options mean what they do in TypeScript (docs/reference/python.md). Times are in seconds, and `rate` is the
    calls per minute and the burst. `description` defaults to the first paragraph of the docstring. In a project,
    only the project's own services may call the method, unless it has `public=True`.
    """
    if callable(description):
        return service_method()(description)

    def mark(function: Any) -> Any:
        name = function.__name__
        if not requires_auth:
            logging.getLogger(__name__).warning("requires_auth=False has no effect on %s: callers must sign in", name)
        if not track_metrics:
            logging.getLogger(__name__).warning("track_metrics=False has no effect on %s: the node counts calls", name)

        options = {
            "description": description or " ".join((inspect.getdoc(function) or "").split("\n\n")[0].split()),
            "public": public,
            "cacheTtlMs": milliseconds(cache_ttl),
            "sharedCache": shared_cache or None,
            "on": [on] if isinstance(on, str) else on,
            "formerNames": former_names,
            "timeoutMs": milliseconds(timeout),
            "idempotent": idempotent,
            "callers": callers,
            "requiredRole": required_role,
            "rate": rate and {"perMinute": rate[0], "burst": rate[1]},
            "concurrency": concurrency,
            "queue": queue,
            "retry": None if retry is None else describe_retry(retry),
        }
        function._service_method = {key: value for key, value in options.items() if value is not None}
        return function

    return mark


def has_around_call(cls: type) -> bool:
    return getattr(cls, "around_call") is not BaseService.around_call  # noqa: B009


def marked_methods(cls: type) -> dict[str, Any]:
    """Includes inherited methods. An override must be marked again."""
    members = {name: getattr(cls, name, None) for name in dir(cls)}
    return {name: it for name, it in members.items() if isinstance(getattr(it, "_service_method", None), dict)}
