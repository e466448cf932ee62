"""The connection to the node. docs/internals/python.md describes its messages."""

from __future__ import annotations

import collections
import concurrent.futures
import contextlib
import contextvars
import dataclasses
import itertools
import json
import os
import re
import socket
import struct
import threading
import time
from collections.abc import Iterator
from typing import Any

from ._errors import CallError
from ._task import NO_TASK, RunningTask
from ._values import INTEGER_MAX

Message = dict[str, Any]

HEADER = struct.Struct(">IB")
JSON_FRAME = 2
#: The limit of a frame is 8 MiB. The node needs the rest for its own header.
MESSAGE_BYTES_MAX = 8 * 1024 * 1024 - 4096
READ_BYTES = 64 * 1024
#: How long a thread waits for another that is writing, before it leaves its frame to that one.
WRITE_WAIT_SECONDS = 1
LONG_NUMBER = re.compile(r"[:,\[]-?\d{16}")

_encode = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, check_circular=False, allow_nan=False).encode
_decode = json.JSONDecoder().raw_decode
# The node writes large floats without a fraction, and their last digits are not exact.
_decode_long = json.JSONDecoder(parse_int=lambda it: int(it) if abs(int(it)) <= INTEGER_MAX else float(it)).raw_decode


@dataclasses.dataclass
class Call:
    """The call or event that the current code is handling."""

    id: int
    trace_id: str | None = None
    #: The user or service that has called. An event has none.
    caller: dict[str, Any] | None = None
    #: The end user on whose behalf the call is made.
    subject: dict[str, Any] | None = None
    #: On the clock of `time.monotonic`. In a task, each saved step moves it.
    deadline: float = float("inf")
    #: Whether the caller has stopped waiting. An `async` method also gets `CancelledError`.
    is_cancelled: bool = False
    #: Whether the method or handler has returned, or its stream has closed.
    has_ended: bool = False
    #: Its steps raise unless the method is running as a task.
    task: RunningTask = NO_TASK

    @classmethod
    def of(cls, request: Message) -> Call:
        deadline = time.monotonic() + request.get("timeoutMs", float("inf")) / 1000
        return cls(request["id"], request.get("traceId"), request.get("caller"), request.get("subject"), deadline)


CURRENT_CALL: contextvars.ContextVar[Call | None] = contextvars.ContextVar("call", default=None)


class Link:
    """Any thread may send. Only the event loop receives."""

    def __init__(self, descriptor: int) -> None:
        self.socket = socket.socket(fileno=descriptor)
        self.socket.setblocking(True)
        self.socket.set_inheritable(False)
        #: A forked process must not write to its parent's connection.
        self.is_forked = False
        self._lock = threading.RLock()
        self._frames: collections.deque[bytes] = collections.deque()
        self._is_writing = False
        self._received = bytearray()
        self._ids = itertools.count(1)
        self._waiting: dict[int, concurrent.futures.Future[Message]] = {}
        os.register_at_fork(after_in_child=self._leave)

    def send(self, message: Message) -> None:
        """Writes immediately, so that nothing is held back if the event loop is blocked next."""
        if self.is_forked:
            raise RuntimeError("Only the service's main process can use the proxy and events")

        # A lone surrogate becomes its JSON escape.
        payload = _encode(message).encode("utf-8", "backslashreplace")
        if len(payload) > MESSAGE_BYTES_MAX:
            text = f"Message is too large: {len(payload)} bytes exceeds the limit of 8 MiB. Split it up or use a stream"
            raise CallError("P2P_TRANSPORT_TOO_LARGE", text)

        self._frames.append(HEADER.pack(len(payload), JSON_FRAME) + payload)
        # A finalizer may run in the thread that is writing. It may send too, or wait for a lock that this thread holds.
        while self._frames and self._lock.acquire(timeout=WRITE_WAIT_SECONDS):
            try:
                if self._is_writing:
                    return
                self._write_frames()
            finally:
                self._lock.release()

    def notify(self, message: Message, call: Call | None) -> None:
        """Sends a message as part of `call`."""
        self.send({**message, "parent": call.id} if call else message)

    def request(self, message: Message, call: Call | None) -> tuple[int, concurrent.futures.Future[Message]]:
        """Returns the request's ID and its response. Cancelling the future cancels the request."""
        number = next(self._ids)
        response: concurrent.futures.Future[Message] = concurrent.futures.Future()
        self._waiting[number] = response
        try:
            self.notify({**message, "id": number}, call)
        except BaseException:
            del self._waiting[number]
            raise

        response.add_done_callback(lambda it: self.cancel(number) if it.cancelled() else None)
        return number, response

    def cancel(self, number: int) -> None:
        self.send({"type": "cancel", "id": number})

    def settle(self, message: Message) -> None:
        response = self._waiting.pop(message["id"])
        if not response.set_running_or_notify_cancel():
            return

        if message["type"] == "result":
            response.set_result(message)
        else:
            error = message["error"]
            response.set_exception(CallError(error["code"], error["message"], error.get("details")))

    def receive(self) -> Iterator[Message]:
        """Reads once, and yields the complete messages. Raises `ConnectionError` if the node has closed the link."""
        chunk = self.socket.recv(READ_BYTES)
        if not chunk:
            raise ConnectionResetError

        received = self._received
        received += chunk
        while len(received) >= HEADER.size:
            end = HEADER.size + HEADER.unpack_from(received)[0]
            if len(received) < end:
                return
            text = received[HEADER.size : end].decode()
            del received[:end]
            yield (_decode_long if LONG_NUMBER.search(text) else _decode)(text)[0]

    def _write_frames(self) -> None:
        self._is_writing = True
        try:
            while self._frames:
                # If the node has gone, the event loop is about to notice.
                with contextlib.suppress(ConnectionError):
                    self.socket.sendall(self._frames.popleft())
        finally:
            self._is_writing = False

    def _leave(self) -> None:
        self.is_forked = True
        self.socket.close()
