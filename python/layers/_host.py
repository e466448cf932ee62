"""Loads a service and runs the node's requests on it."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import functools
import importlib.util
import inspect
import logging
import os
import resource
import signal
import site
import sys
import time
from collections.abc import AsyncGenerator
from typing import Any, Callable

from ._attempt import Attempt
from ._errors import CallError, Refusal, describe_error
from ._link import CURRENT_CALL, Call, Link, Message
from ._methods import Method
from ._shapes import Shape, Shapes
from ._threads import run_in_thread
from ._values import BadValue, printable
from .service import STARTING_RUNTIME, BaseService, NodeConfig, Runtime, ServiceStatus, marked_methods

LINK_DESCRIPTOR = 3
#: How many calls of methods without `async` run at once. The others wait. Tasks have threads of their own.
THREADS_MAX = 40
LOG_CHARACTERS_MAX = 16_384
RECORD_ATTRIBUTES = {*vars(logging.makeLogRecord({})), "message", "asctime"}
LEVELS = ("DEBUG", "DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL")


class NodeLog(logging.Handler):
    """Sends every logger's records to the node, with `extra` as their fields."""

    def __init__(self, link: Link) -> None:
        super().__init__()
        self._link = link

    def emit(self, record: logging.LogRecord) -> None:
        try:
            if self._link.is_forked:
                print(record.levelname, self.format(record), file=sys.stderr)
            else:
                self._link.notify(self._message_of(record), CURRENT_CALL.get())
        except Exception:
            self.handleError(record)

    def _message_of(self, record: logging.LogRecord) -> Message:
        fields = {name: value for name, value in vars(record).items() if name not in RECORD_ATTRIBUTES}
        message = {
            "type": "log",
            "level": LEVELS[min(record.levelno // 10, 5)],
            "message": record.getMessage()[:LOG_CHARACTERS_MAX],
            "fields": printable(fields),
        }
        if record.exc_info and record.exc_info[1]:
            message["error"] = describe_error(record.exc_info[1])
        return message


class Host:
    _class: type[BaseService]
    _runtime: Runtime

    def __init__(self, link: Link, loop: asyncio.AbstractEventLoop) -> None:
        self._link = link
        self._loop = loop
        self._threads = concurrent.futures.ThreadPoolExecutor(THREADS_MAX)
        self._service: Any = None
        self._config: Shape | None = None
        self._methods: dict[str, Method] = {}
        self._running: dict[int, tuple[asyncio.Task[None], Call]] = {}
        self._streams: dict[int, tuple[AsyncGenerator[Any, None], Method, Call]] = {}
        self._attempts: dict[int, Attempt] = {}
        self._closing: set[asyncio.Task[None]] = set()
        self._handlers = {
            "load": self._load,
            "initialize": self._initialize,
            "call": self._call,
            "next": self._next,
            "event": self._event,
            "reconfigure": self._reconfigure,
            "cleanup": self._cleanup,
            "ping": self._ping,
        }

    def read(self) -> None:
        try:
            for message in self._link.receive():
                self._dispatch(message)
        except ConnectionError:
            # A service never outlives its node, and must not wait for its threads.
            with contextlib.suppress(Exception):
                sys.stdout.flush()
            os._exit(0)

    def _dispatch(self, message: Message) -> None:
        kind = message["type"]
        if kind in ("result", "error"):
            self._link.settle(message)
        elif kind == "cancel":
            self._cancel(message["id"])
        elif kind == "task":
            if attempt := self._attempts.get(message["attempt"]):
                attempt.receive(message)
        else:
            call = Call.of(message)
            task = self._loop.create_task(self._serve(message, call))
            self._running[call.id] = (task, call)
            task.add_done_callback(functools.partial(self._finished, call.id))

    async def _serve(self, request: Message, call: Call) -> None:
        """Responds in the same step as the method returns, before another method can block the event loop."""
        if request["type"] in ("call", "event"):
            CURRENT_CALL.set(call)

        try:
            response = await self._handlers[request["type"]](request)
            self._respond(request, response)
        except (Exception, asyncio.CancelledError) as error:
            if call.is_cancelled and isinstance(error, asyncio.CancelledError):
                raise
            self._fail(call.id, error)
        except SystemExit as error:
            # Python exits without a traceback, so nothing else says where.
            if error.code:
                logging.getLogger(__name__).critical("The service called sys.exit", exc_info=error)
            raise
        finally:
            call.has_ended = call.id not in self._streams

    def _respond(self, request: Message, response: Message) -> None:
        try:
            self._link.send({"type": "result", "id": request["id"], **response})
        except CallError as error:
            if "task" not in request:
                raise
            # A task whose result is too large has still succeeded.
            self._link.send({"type": "result", "id": request["id"], "value": {"invalid": str(error)}})

    def _finished(self, number: int, task: asyncio.Task[None]) -> None:
        del self._running[number]
        if task.cancelled():
            self._fail(number, CallError("P2P_RPC_CANCELLED", "The call was cancelled"))
        elif (error := task.exception()) and not isinstance(error, (SystemExit, KeyboardInterrupt)):
            self._fail(number, error)

    def _fail(self, number: int, error: BaseException) -> None:
        described = describe_error(error)
        try:
            self._link.send({"type": "error", "id": number, "error": described})
        except CallError:
            self._link.send({"type": "error", "id": number, "error": {**described, "details": {}, "cause": None}})

    def _cancel(self, number: int) -> None:
        if number in self._running:
            task, call = self._running[number]
            call.is_cancelled = True
            task.cancel()

        if number in self._streams:
            items, _, call = self._streams.pop(number)
            call.is_cancelled = call.has_ended = True
            closing = self._loop.create_task(_close(items))
            self._closing.add(closing)
            closing.add_done_callback(self._closing.discard)

    async def _run(self, function: Callable[..., Any], /, *arguments: Any, **named: Any) -> Any:
        """Awaits an `async` function, and gives any other a thread."""
        if inspect.iscoroutinefunction(function):
            return await function(*arguments, **named)

        # A thread counts towards `concurrency` until it returns.
        work = functools.partial(function, *arguments, **named)
        done, is_cancelled = await run_in_thread(self._threads.submit, work)
        if is_cancelled:
            raise asyncio.CancelledError

        # A decorator may hide an `async` function in a plain one.
        result = done.result()
        return await result if inspect.iscoroutine(result) else result

    async def _load(self, request: Message) -> Message:
        if "packages" in request:
            sys.path.insert(1, request["packages"])
            site.addsitedir(request["packages"])
            # A Python process that the service starts needs them too.
            paths = (request["packages"], os.environ.get("PYTHONPATH"))
            os.environ["PYTHONPATH"] = os.pathsep.join(path for path in paths if path)

        folder = request["folder"]
        cls = self._class = _import_service(folder)
        self._methods = {name: Method(cls, name, it, folder) for name, it in marked_methods(cls).items()}
        loaded: Message = {"methods": [method.describe() for method in self._methods.values()]}
        if isinstance(getattr(cls, "SERVICE_NAME", None), str):
            loaded["name"] = getattr(cls, "SERVICE_NAME")  # noqa: B009

        config = getattr(cls, "CONFIG", None)
        if isinstance(config, type):
            shapes = Shapes(is_closed=True)
            self._config = shapes.of(config)
            loaded["config"] = shapes.document(self._config)
        return {"value": loaded}

    async def _initialize(self, request: Message) -> Message:
        node = NodeConfig(request["nodeId"], request["role"] == "coordinator")
        config = self._read_config(request["config"])
        runtime = self._runtime = Runtime(self._link, node, config, request["secrets"], request["dataDirectory"])
        logging.getLogger(f"Service.{request['name']}").setLevel(logging.DEBUG)

        token = STARTING_RUNTIME.set(runtime)
        service = self._class(request["name"], runtime.proxy)
        STARTING_RUNTIME.reset(token)
        if not hasattr(service, "info"):
            raise TypeError("the constructor of Run must call super().__init__(service_name, proxy_client)")

        self._service = service
        service.status = ServiceStatus.INITIALIZING
        await _run_hook(getattr(service, "_on_proxy_set", lambda: None))
        await _run_hook(service.initialize)
        await runtime.events._started()
        service.status = ServiceStatus.RUNNING

        info = service.info
        described = {"version": str(info.version), "description": str(info.description)}
        return {"value": {**described, "metadata": printable(info.metadata)}}

    async def _call(self, request: Message) -> Message:
        method = self._methods[request["method"]]
        # An attribute of the service, such as `status`, may hide a method of the same name.
        function = method.definition.__get__(self._service, self._class)
        params = method.read_params(request["params"])
        if "task" in request:
            work = functools.partial(function, **params)
            return {
                "value": await self._attempt(request, functools.partial(_drain, work) if method.is_stream else work)
            }
        if not method.is_stream:
            return {"value": method.write_result(await self._run(function, **params))}

        self._streams[request["id"]] = (function(**params), method, CURRENT_CALL.get() or Call.of(request))
        return {"isStream": True}

    async def _attempt(self, request: Message, method: Callable[[], Any]) -> Message:
        number = request["task"]["number"]
        call = self._running[request["id"]][1]
        call.task = attempt = self._attempts[number] = Attempt(self._link, call, request["task"])
        try:
            return await attempt.run(method)
        finally:
            del self._attempts[number]

    async def _next(self, request: Message) -> Message:
        if request["stream"] not in self._streams:
            return {"isDone": True}

        items, method, call = self._streams[request["stream"]]
        CURRENT_CALL.set(call)
        try:
            return {"value": method.write_result(await items.__anext__())}
        except StopAsyncIteration:
            return {"isDone": True}

    async def _event(self, request: Message) -> Message:
        handler, arguments = self._runtime.events._handler_of(request)
        if handler:
            await self._run(handler, *arguments)
        return {}

    async def _reconfigure(self, request: Message) -> Message:
        before = (self._runtime.config, self._runtime.secrets)
        self._apply_settings(self._read_config(request["config"]), request["secrets"])
        try:
            await _run_hook(self._service.reconfigure)
        except BaseException:
            self._apply_settings(*before)
            raise
        return {}

    async def _cleanup(self, _: Message) -> Message:
        if self._service:
            self._service.status = ServiceStatus.STOPPING
            await _run_hook(self._service.cleanup)
            self._service.status = ServiceStatus.STOPPED
        return {}

    async def _ping(self, _: Message) -> Message:
        peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
        usage = {"memoryBytes": peak, "cpuMs": time.process_time() * 1000}
        return {"value": {**usage, "metrics": self._runtime.metrics.snapshot() if self._service else None}}

    def _read_config(self, config: Any) -> Any:
        try:
            return self._config.read(config) if self._config else config
        except BadValue as error:
            text = f"invalid configuration: {error.place('config')}: {error}"
            raise Refusal("P2P_SERVICE_LOAD_FAILED", text) from None

    def _apply_settings(self, config: Any, secrets: dict[str, str]) -> None:
        for name, value in (("config", config), ("secrets", secrets)):
            # An older service may use these attributes for something of its own.
            if getattr(self._service, name) is getattr(self._runtime, name):
                setattr(self._service, name, value)
            setattr(self._runtime, name, value)


async def _run_hook(hook: Callable[[], Any]) -> None:
    result = hook()
    if inspect.isawaitable(result):
        await result


async def _drain(stream: Callable[[], AsyncGenerator[Any, None]]) -> None:
    """Nobody reads the items of a stream that runs as a task, but each shows that it is making progress."""
    call = CURRENT_CALL.get()
    async for _ in stream():
        if call and isinstance(call.task, Attempt):
            call.task.extend_timeout()
        await asyncio.sleep(0)


async def _close(items: AsyncGenerator[Any, None]) -> None:
    # A generator that is producing an item ends through the cancellation of that request.
    with contextlib.suppress(RuntimeError):
        await items.aclose()


def _import_service(folder: str) -> type[BaseService]:
    """Imports main.py as a package too, so that both `import models` and `from .models import Order` work."""
    sys.path.insert(0, folder)
    path = os.path.join(folder, "main.py")
    spec = importlib.util.spec_from_file_location("main", path, submodule_search_locations=[folder])
    assert spec and spec.loader
    module = sys.modules["main"] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)

    cls = getattr(module, "Run", None)
    if not (isinstance(cls, type) and issubclass(cls, BaseService)):
        raise TypeError("main.py must define a class Run that extends BaseService from layers.service")
    return cls


def main() -> None:
    # The node handles Ctrl-C in a terminal.
    signal.signal(signal.SIGINT, lambda *_: None)
    link = Link(LINK_DESCRIPTOR)
    logging.basicConfig(level=logging.INFO, handlers=[NodeLog(link)], format="%(message)s")

    loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)
    loop.add_reader(link.socket, Host(link, loop).read)
    loop.run_forever()
