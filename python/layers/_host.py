"""Loads a service and runs the node's requests on it."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import functools
import importlib
import inspect
import logging
import os
import resource
import signal
import site
import sys
import time
from typing import Any, Callable

from . import _django
from ._around import IncomingCall, Runner, surround
from ._attempt import Attempt
from ._errors import CallError, Refusal, describe_error
from ._link import CURRENT_CALL, Call, Link, Message
from ._logs import send_logs_to
from ._methods import Method
from ._shapes import Shape, Shapes
from ._streams import Stream, UnreadStream, run_generator, run_plain_generator
from ._stuck import StuckThreads
from ._threads import OWN_THREADS, Submit, run_in_thread, set_service_loop
from ._values import BadValue, printable
from .service import STARTING_RUNTIME, BaseService, NodeConfig, Runtime, ServiceStatus, has_around_call, marked_methods

LINK_DESCRIPTOR = 3
#: How many calls of methods without `async` run at once. The others wait. Tasks and streams have threads of their own.
THREADS_MAX = 40
ENTRY_FOLDER = os.path.join(os.path.dirname(__file__), "_entry")


class Host:
    _class: type[BaseService]
    _runtime: Runtime

    def __init__(self, link: Link, loop: asyncio.AbstractEventLoop) -> None:
        self._link = link
        self._loop = loop
        self._threads = concurrent.futures.ThreadPoolExecutor(THREADS_MAX)
        self._stuck = StuckThreads(link, THREADS_MAX)
        self._service: Any = None
        self._config: Shape | None = None
        self._methods: dict[str, Method] = {}
        self._running: dict[int, tuple[asyncio.Task[None], Call]] = {}
        self._streams: dict[int, Stream] = {}
        self._attempts: dict[int, Attempt] = {}
        self._handlers = {
            "load": self._load,
            "initialize": self._initialize,
            "call": self._call,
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
        elif kind == "next":
            if stream := self._streams.get(message["stream"]):
                stream.ask(message["id"])
            else:
                self._link.send({"type": "result", "id": message["id"], "isDone": True})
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
            call.has_ended = True

    def _respond(self, request: Message, response: Message) -> None:
        try:
            self._send_response(request["id"], {"type": "result", **response})
        except CallError as error:
            if "task" not in request:
                raise
            # A task whose result is too large has still succeeded.
            self._send_response(request["id"], {"type": "result", "value": {"invalid": str(error)}})

    def _send_response(self, number: int, response: Message) -> None:
        """The outcome of a stream goes to the request that is waiting for its next item."""
        stream = self._streams.get(number)
        for request in stream.requests if stream else [number]:
            self._link.send({**response, "id": request})
        self._streams.pop(number, None)

    def _finished(self, number: int, task: asyncio.Task[None]) -> None:
        del self._running[number]
        if task.cancelled():
            self._fail(number, CallError("P2P_RPC_CANCELLED", "The call was cancelled"))
        elif (error := task.exception()) and not isinstance(error, (SystemExit, KeyboardInterrupt)):
            self._fail(number, error)

    def _fail(self, number: int, error: BaseException) -> None:
        described = describe_error(error)
        try:
            self._send_response(number, {"type": "error", "error": described})
        except CallError:
            self._send_response(number, {"type": "error", "error": {**described, "details": {}, "cause": None}})

    def _cancel(self, number: int) -> None:
        if number in self._running:
            task, call = self._running[number]
            call.is_cancelled = True
            task.cancel()

    async def _invoke(self, incoming: IncomingCall, function: Callable[[], Any], run: Runner) -> Any:
        if has_around_call(self._class):
            work = functools.partial(surround, self._service.around_call, incoming, function, run)
        else:
            work = functools.partial(run, function)
        return await (_django.on_event_loop(work) if _django.has_django() else work())

    def _runner(self, incoming: IncomingCall, function: Callable[[], Any]) -> Runner:
        # A stream waits for its reader, and a plain `around_call` waits for an `async` method.
        only_waits = incoming.call.id in self._streams or inspect.iscoroutinefunction(function)
        return functools.partial(self._run, incoming, OWN_THREADS.submit if only_waits else self._threads.submit)

    async def _run(self, incoming: IncomingCall, submit: Submit, function: Callable[[], Any]) -> Any:
        """Awaits an `async` function, and gives any other a thread."""
        if inspect.iscoroutinefunction(function):
            return await function()

        # A thread counts towards `concurrency` until it returns.
        call = incoming.call
        try:
            done, is_cancelled = await run_in_thread(submit, function, lambda: self._stuck.add(call, incoming.method))
        finally:
            self._stuck.remove(call)
        if is_cancelled:
            raise asyncio.CancelledError

        # A decorator may hide an `async` function in a plain one.
        result = done.result()
        return await result if inspect.isawaitable(result) else result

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
        params = method.read_params(request["params"])
        # An attribute of the service, such as `status`, may hide a method of the same name.
        bound = method.definition.__get__(self._service, self._class)

        # Most calls need no thread, and nothing around them.
        is_surrounded = has_around_call(self._class) or _django.has_django()
        if method.is_async and not (is_surrounded or method.is_stream or "task" in request):
            return {"value": method.write_result(await bound(**params))}

        incoming = IncomingCall(method.name, params, self._running[request["id"]][1])
        function = _bind(bound, params)
        if "task" in request:
            return {"value": await self._attempt(request["task"], method, incoming, function)}
        if method.is_stream:
            return await self._stream(method, incoming, function)
        return {"value": method.write_result(await self._invoke(incoming, function, self._runner(incoming, function)))}

    async def _attempt(self, task: Message, method: Method, incoming: IncomingCall, function: Callable[[], Any]) -> Any:
        call = incoming.call
        call.task = attempt = self._attempts[task["number"]] = Attempt(self._link, call, task)
        if method.is_stream:
            function = _producer(method, function, UnreadStream(attempt), call)
        try:
            return await attempt.run(lambda: self._invoke(incoming, function, attempt.run_function))
        finally:
            del self._attempts[task["number"]]

    async def _stream(self, method: Method, incoming: IncomingCall, function: Callable[[], Any]) -> Message:
        stream = self._streams[incoming.call.id] = Stream(self._link, incoming.call, method.write_result)
        produce = _producer(method, function, stream, incoming.call)
        try:
            if await self._invoke(incoming, produce, self._runner(incoming, produce)) is not None:
                raise TypeError(f"around_call returned a value for the stream {method.name}. Return None, or raise")
            await stream.open()
        except BaseException as error:
            # The error is the response to the reader's next request.
            if not incoming.call.is_cancelled and not isinstance(error, (SystemExit, GeneratorExit)):
                await stream.wait_for_reader()
            raise
        return {"isDone": True}

    async def _event(self, request: Message) -> Message:
        handler, data, event, takes_event = self._runtime.events._handler_of(request)
        if handler:
            name = getattr(handler, "__name__", event.topic)
            incoming = IncomingCall(name, {"data": data}, self._running[request["id"]][1], event)
            function = functools.partial(handler, data, *([event] if takes_event else []))
            await self._invoke(incoming, function, self._runner(incoming, function))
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


def _bind(function: Callable[..., Any], params: dict[str, Any]) -> Callable[[], Any]:
    """Reads `params` only when it is called, because `around_call` may change them."""

    async def run() -> Any:
        return await function(**params)

    return run if inspect.iscoroutinefunction(function) else lambda: function(**params)


def _producer(method: Method, start: Callable[[], Any], stream: Stream | UnreadStream, call: Call) -> Callable[[], Any]:
    if method.is_async_stream:
        return functools.partial(run_generator, start, stream, call)
    return functools.partial(run_plain_generator, start, stream)


def _import_service(folder: str) -> type[BaseService]:
    sys.path[:0] = [ENTRY_FOLDER, folder]
    module = importlib.import_module("main")

    cls = getattr(module, "Run", None)
    if not (isinstance(cls, type) and issubclass(cls, BaseService)):
        raise TypeError("main.py must define a class Run that extends BaseService from layers.service")
    return cls


def main() -> None:
    # The node handles Ctrl-C in a terminal.
    signal.signal(signal.SIGINT, lambda *_: None)
    link = Link(LINK_DESCRIPTOR)
    send_logs_to(link)

    loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)
    set_service_loop(loop)
    loop.add_reader(link.socket, Host(link, loop).read)
    loop.run_forever()
