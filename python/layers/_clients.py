"""The proxy and the events of a service. The node does the routing, retrying and delivering."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextvars
import inspect
import itertools
import logging
from collections.abc import AsyncIterator, Awaitable, Coroutine, Generator, Mapping
from typing import Any, Callable, Literal, NamedTuple

from ._link import CURRENT_CALL, Call, Link, Message
from ._transaction import Transaction, is_in_event_loop
from ._values import BadValue, to_json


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
        if self._link is None:
            raise RuntimeError(f"Cannot call {'.'.join(path)} without a node. In a test, pass a mock as proxy_client")

        request = {"type": "call", "service": path[0], "method": path[-1], "params": params, **self._options}
        number, pending = self._link.request({**request, "target": path[1]} if len(path) == 3 else request, call)
        response = await asyncio.wrap_future(pending)
        return _items_of(self._link, number) if response.get("isStream") else response.get("value")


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
        if self._proxy._transaction is None:
            return self._proxy._call(self._path, sendable, call)

        transaction = Transaction(self._proxy._transaction, f"Cannot call {name}", self._proxy._link, call)
        return transaction.queue(self._path, sendable, self._proxy._options)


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
        return self._proxy(call=call).system.local.use_task(action="signal", task=task, name=name, **given)

    def cancel(self, task: str, *, call: Call | None = None) -> Coroutine[Any, Any, bool]:
        """Cancels a running attempt, and starts no further one. Returns False if the task had already finished."""
        return self._proxy(call=call).system.local.use_task(action="cancel", task=task)


class Event(NamedTuple):
    topic: str
    service: str
    node_id: str


class Confirmation(Coroutine[Any, Any, None]):
    """The node's response to a request that is already on its way. If nobody awaits it, a failure is logged.

    It is a coroutine, because `asyncio.run` and `create_task` accept nothing else. A native one would warn if unused.
    """

    def __init__(self, response: concurrent.futures.Future[Message] | None) -> None:
        self._response = response
        self._is_awaited = False
        self._waiting = self.__await__()
        if response:
            context = contextvars.copy_context()
            response.add_done_callback(lambda done: context.run(self._report, done))

    def __await__(self) -> Generator[Any, None, None]:
        self._is_awaited = True
        if self._response:
            yield from asyncio.wrap_future(self._response).__await__()

    def send(self, value: Any, /) -> Any:
        return self._waiting.send(value)

    def throw(self, /, *error: Any) -> Any:
        return self._waiting.throw(*error)

    def close(self) -> None:
        self._waiting.close()

    def _report(self, response: concurrent.futures.Future[Message]) -> None:
        if not self._is_awaited and response.exception():
            logging.getLogger(__name__).error("The node refused a request about events: %s", response.exception())


class Events:
    """Publishes events and subscribes to them. Without a node, published events are discarded."""

    def __init__(self, link: Link | None) -> None:
        self._link = link
        self._numbers = itertools.count(1)
        self._handlers: dict[int, Callable[..., Any]] = {}
        #: The subscriptions that must succeed for the service to start. None once it has started.
        self._starting: list[Confirmation] | None = []

    def publish(
        self, topic: str, data: Any = None, *, transaction: Any = None, call: Call | None = None
    ) -> Coroutine[Any, Any, None]:
        """Publishes immediately. Await the result to know that the node has accepted the event.

        The event is part of `call`, by default the current call.

        With `transaction`, it is published only if that commits. An `async` function must then await the result.
        """
        sendable = _sendable(data, "data", f"Cannot publish {topic}")
        if transaction is not None:
            joined = Transaction(transaction, f"Cannot publish {topic}", self._link, call or CURRENT_CALL.get())
            if is_in_event_loop():
                return joined.publish(topic, sendable)

            asyncio.run(joined.publish(topic, sendable))
            return Confirmation(None)

        return self._request({"type": "publish", "topic": topic, "data": sendable}, call or CURRENT_CALL.get())

    def subscribe(
        self, pattern: str, handler: Callable[..., Any], *, delivery: Literal["balanced", "all"] = "balanced"
    ) -> Callable[[], None]:
        """Calls `handler(data)` or `handler(data, event)` for each event. Returns a function that unsubscribes."""
        number = next(self._numbers)
        self._handlers[number] = handler
        request = {"type": "subscribe", "subscription": number, "pattern": pattern, "delivery": delivery}
        confirmation = self._request(request)
        if self._starting is not None:
            confirmation._is_awaited = True
            self._starting.append(confirmation)

        def unsubscribe() -> None:
            if self._handlers.pop(number, None):
                self._request({"type": "unsubscribe", "subscription": number})

        return unsubscribe

    def _request(self, message: Message, call: Call | None = None) -> Confirmation:
        return Confirmation(self._link.request(message, call)[1] if self._link else None)

    async def _started(self) -> None:
        starting, self._starting = self._starting, None
        for confirmation in starting or []:
            await confirmation

    def _handler_of(self, request: Message) -> tuple[Callable[..., Any] | None, tuple[Any, ...]]:
        """Returns the handler of an event, unless it has unsubscribed, and its arguments."""
        handler = self._handlers.get(request["subscription"])
        arguments = (
            request.get("data"),
            Event(request["topic"], request["from"]["service"], request["from"]["nodeId"]),
        )
        try:
            inspect.signature(handler or print).bind(*arguments)
        except (TypeError, ValueError):
            return handler, arguments[:1]
        return handler, arguments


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


async def _result_of(info: Awaitable[Message]) -> Any:
    return (await info).get("result")


async def _items_of(link: Link, stream: int) -> AsyncIterator[Any]:
    try:
        while True:
            response = await asyncio.wrap_future(link.request({"type": "next", "stream": stream}, None)[1])
            if response.get("isDone"):
                return
            yield response.get("value")
    finally:
        link.cancel(stream)
