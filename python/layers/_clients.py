"""The proxy and the events of a service. The node does the routing, retrying and delivering."""

from __future__ import annotations

import asyncio
import base64
import concurrent.futures
import contextvars
import inspect
import itertools
import logging
from collections.abc import AsyncIterator, Awaitable, Coroutine, Mapping
from typing import Any, Callable, Literal, NamedTuple

from ._link import CURRENT_CALL, Call, Link, Message
from ._shapes import reader_of
from ._transaction import Transaction
from ._values import BadValue, to_json
from ._watched import Watched

Response = concurrent.futures.Future[Message]


class Proxy:
    """Calls other services.

    - `await proxy.stock.reserve(sku="a")` runs on any healthy instance.
    - `await proxy.stock.local.reserve(...)` chooses the node. So do `remote`, `coordinator`, `worker` and `["node-1"]`.
    - `await proxy.mail.later.send(...)` queues a task.
    - `await proxy(timeout=2).stock.reserve(...)` sets options.
    """

    def __init__(self, link: Link | None, options: Message | None = None, call: Call | None = None) -> None:
        self._link = link
        self._bound_call = call
        self._options = options or {}
        self._transaction: Any = None

    def __call__(
        self,
        *,
        timeout: float | None = None,
        retries: int | None = None,
        delay: float | None = None,
        id: str | None = None,
        key: str | None = None,
        subject: Mapping[str, Any] | None = None,
        transaction: Any = None,
        call: Call | None = None,
    ) -> Proxy:
        """Returns a proxy with these options. Times are in seconds.

        `timeout` and `retries` are only for calls, and `delay`, `id`, `key` and `transaction` are only for tasks.

        With `call=current_call()`, the proxy stays part of that call in a function that another task or thread runs.
        """
        options = {
            "timeoutMs": milliseconds(timeout),
            "retries": retries,
            "delayMs": milliseconds(delay),
            "taskId": id,
            "key": key,
            "subject": subject,
        }
        for name, text in (("id", id), ("key", key)):
            if text is not None and not isinstance(to_json(text), str):
                raise TypeError(f"{name} must be a string. Write {name}=str(...)")

        given = {name: it for name, it in options.items() if it is not None}
        proxy = Proxy(self._link, {**self._options, **to_json(given)}, call or self._bound_call)
        proxy._transaction = self._transaction if transaction is None else transaction
        return proxy

    def __getitem__(self, service: str) -> Route:
        return Route(self, (service,))

    def __getattr__(self, service: str) -> Route:
        return self[_public(service)]

    async def _call(self, path: tuple[str, ...], params: Any, call: Call | None) -> Any:
        number, pending = self._request(path, params, call)
        response = await asyncio.wrap_future(pending)
        return _items_of(self._link, number) if self._link and response.get("isStream") else response.get("value")

    def _request(self, path: tuple[str, ...], params: Any, call: Call | None) -> tuple[int, Response]:
        if self._link is None:
            raise RuntimeError(f"Cannot call {'.'.join(path)} without a node. In a test, pass a mock as proxy_client")

        request = {"type": "call", "service": path[0], "method": path[-1], "params": params, **self._options}
        return self._link.request({**request, "target": path[1]} if len(path) == 3 else request, call)


class Route:
    """A service, optionally followed by a target, and then a method."""

    def __init__(self, proxy: Proxy, path: tuple[str, ...]) -> None:
        self._proxy = proxy
        self._path = path

    def __getitem__(self, name: str) -> Route:
        return Route(self._proxy, (*self._path, name))

    def __getattr__(self, name: str) -> Route:
        return self[_public(name)]

    def __call__(self, /, **params: Any) -> Coroutine[Any, Any, Any]:
        name = ".".join(("proxy", *self._path))
        if len(self._path) not in (2, 3):
            raise TypeError(f"{name} is not a method. Write proxy.SERVICE.METHOD or proxy.SERVICE.TARGET.METHOD")

        # Whichever task awaits the coroutine, it belongs to the call that has created it.
        call = self._proxy._bound_call or CURRENT_CALL.get()
        sendable = _sendable(params, "", f"Cannot call {name}")
        if self._proxy._transaction is not None:
            transaction = Transaction(self._proxy._transaction, f"Cannot call {name}", self._proxy._link, call)
            return transaction.queue(self._path, sendable, self._proxy._options)
        if self._path[1:-1] == ("later",):
            return _confirmation(self._proxy._request(self._path, sendable, call)[1], f"Cannot call {name}")

        coroutine = self._proxy._call(self._path, sendable, call)
        # Python's warning about a missing `await` shows this name.
        setattr(coroutine, "__qualname__", name)  # noqa: B010
        return coroutine


class Tasks:
    """Reads and controls the tasks of the service's project. Each method takes the ID that `later` has returned."""

    def __init__(self, proxy: Proxy) -> None:
        self._proxy = proxy

    def get(self, task: str, *, call: Call | None = None) -> Coroutine[Any, Any, dict[str, Any]]:
        """Returns its `state`, `attempts` and `reason`, and its `progress`, `result` and `waitsFor` if it has them."""
        return self._proxy(call=call).system.local.use_task(action="get", task=task)

    def result(self, task: str, *, timeout: float | None = None, call: Call | None = None) -> Coroutine[Any, Any, Any]:
        """Waits until the task has finished. Raises `CallError` with P2P_TASK_FAILED if it is dead or cancelled."""
        return _result_of(self._proxy(timeout=timeout, call=call).system.local.use_task(action="result", task=task))

    def signal(self, task: str, name: str, data: Any = None, *, call: Call | None = None) -> Coroutine[Any, Any, None]:
        """Stores a signal, which is kept until the task waits for it. Without `data`, the task gets True."""
        given = {} if data is None else {"data": data}
        return self._change({"action": "signal", "task": task, "name": name, **given}, call)

    def cancel(self, task: str, *, call: Call | None = None) -> Coroutine[Any, Any, bool]:
        """Cancels a running attempt, and starts no further one. Returns False if the task had already finished."""
        return self._change({"action": "cancel", "task": task}, call)

    def _change(self, params: Message, call: Call | None) -> Coroutine[Any, Any, Any]:
        proxy = self._proxy(call=call)
        # A test may have passed a mock.
        if not isinstance(proxy, Proxy):
            return proxy.system.local.use_task(**params)

        failure = f"Cannot {params['action']} task {params['task']}"
        sendable = _sendable(params, "", failure)
        _, response = proxy._request(("system", "local", "use_task"), sendable, call or CURRENT_CALL.get())
        return _confirmation(response, failure)


class Event(NamedTuple):
    topic: str
    service: str
    node_id: str


class Events:
    """Publishes events and subscribes to them. Without a node, published events are discarded."""

    def __init__(self, link: Link | None) -> None:
        self._link = link
        self._numbers = itertools.count(1)
        #: Each handler, with the function that converts its data.
        self._handlers: dict[int, tuple[Callable[..., Any], Callable[[Any], Any]]] = {}
        #: The subscriptions that must succeed for the service to start. None once it has started.
        self._starting: list[Awaitable[None]] | None = []

    def publish(
        self, topic: str, data: Any = None, *, transaction: Any = None, call: Call | None = None
    ) -> Coroutine[Any, Any, None]:
        """Publishes immediately. Await the result to know that the node has accepted the event.

        The event is part of `call`, by default the current call.

        With `transaction`, it is published only if that commits. An `async` function must then await the result.
        """
        failure = f"Cannot publish {topic}"
        sendable = _sendable(data, "data", failure)
        call = call or CURRENT_CALL.get()
        if transaction is not None:
            return Transaction(transaction, failure, self._link, call).publish(topic, sendable)
        return self._request({"type": "publish", "topic": topic, "data": sendable}, failure, call)

    def subscribe(
        self, pattern: str, handler: Callable[..., Any], *, delivery: Literal["balanced", "all"] = "balanced"
    ) -> Callable[[], None]:
        """Calls `handler(data)` or `handler(data, event)` for each event. Returns a function that unsubscribes."""
        number = next(self._numbers)
        self._handlers[number] = (handler, reader_of(handler))
        request = {"type": "subscribe", "subscription": number, "pattern": pattern, "delivery": delivery}
        confirmation = self._request(request, f"Cannot subscribe to {pattern}")
        if self._starting is not None:
            self._starting.append(confirmation)

        def unsubscribe() -> None:
            if self._handlers.pop(number, None):
                self._request({"type": "unsubscribe", "subscription": number}, f"Cannot unsubscribe from {pattern}")

        return unsubscribe

    def _request(self, message: Message, failure: str, call: Call | None = None) -> Watched:
        return _confirmation(self._link.request(message, call)[1], failure) if self._link else Watched(asyncio.sleep(0))

    async def _started(self) -> None:
        starting, self._starting = self._starting, None
        for confirmation in starting or []:
            await confirmation

    def _handler_of(self, request: Message) -> tuple[Callable[..., Any] | None, Any, Event, bool]:
        """Returns an event's handler, unless it has unsubscribed, the data, the event, and whether it takes that."""
        event = Event(request["topic"], request["from"]["service"], request["from"]["nodeId"])
        subscription = self._handlers.get(request["subscription"])
        if not subscription:
            return None, None, event, False

        handler, read = subscription
        data = read(request.get("data"))
        try:
            inspect.signature(handler).bind(None, event)
        except (TypeError, ValueError):
            return handler, data, event, False
        return handler, data, event, True


def milliseconds(seconds: float | None) -> int | None:
    return None if seconds is None else round(seconds * 1000)


def _public(name: str) -> str:
    # Libraries look for attributes such as `__deepcopy__`, and no service or method starts like that.
    if name.startswith("_"):
        raise AttributeError(name)
    return name


def _sendable(value: Any, root: str, failure: str) -> Any:
    try:
        return to_json(value)
    except BadValue as error:
        raise ValueError(f"{failure}: {error.place(root)} {error}") from None


def _confirmation(response: Response, failure: str) -> Watched:
    """The request is already on its way, so a missing `await` loses nothing. A failure is then logged."""

    async def wait() -> Any:
        return (await asyncio.wrap_future(response)).get("value")

    def log_failure(context: contextvars.Context) -> None:
        if error := response.exception():
            context.run(logging.getLogger(__name__).error, "%s: %s", failure, error)

    def watch() -> None:
        context = contextvars.copy_context()
        response.add_done_callback(lambda _: log_failure(context))

    return Watched(wait(), watch)


async def _result_of(info: Awaitable[Message]) -> Any:
    return (await info).get("result")


async def _items_of(link: Link, stream: int) -> AsyncIterator[Any]:
    try:
        while True:
            response = await asyncio.wrap_future(link.request({"type": "next", "stream": stream}, None)[1])
            if response.get("isDone"):
                return
            yield base64.b64decode(response["value"]) if response.get("isBytes") else response.get("value")
    finally:
        link.cancel(stream)
