"""Runs a script in the main thread, as `python FILE` would, beside a service without methods that holds the link."""

from __future__ import annotations

import asyncio
import concurrent.futures
import json
import linecache
import os
import site
import sys
import threading
import traceback
import types

from ._host import LINK_DESCRIPTOR, Host
from ._link import Link, Message
from ._threads import set_service_loop
from .service import BaseService

SOURCE_DESCRIPTOR = 4
#: The exit code of a process that Ctrl-C has ended.
INTERRUPTED = 130

#: Resolves when the service has started.
SERVICE: concurrent.futures.Future[BaseService] = concurrent.futures.Future()


class ScriptHost(Host):
    folder = ""

    async def _load(self, request: Message) -> Message:
        if "packages" in request:
            site.addsitedir(request["packages"])
        self.folder = request["folder"]
        self._class = BaseService
        return {"value": {"methods": []}}

    async def _initialize(self, request: Message) -> Message:
        response = await super()._initialize(request)
        SERVICE.set_result(self._service)
        return response


def main() -> None:
    with open(SOURCE_DESCRIPTOR, "rb") as file:
        script = json.load(file)

    link = Link(LINK_DESCRIPTOR)
    loop = asyncio.new_event_loop()
    set_service_loop(loop)
    host = ScriptHost(link, loop)
    loop.add_reader(link.socket, host.read)
    threading.Thread(target=loop.run_forever, daemon=True).start()
    SERVICE.result()

    place = os.path.relpath("/" + script["path"], "/" + script["folder"])
    path = os.path.join(host.folder, os.path.basename(place) if place.startswith("../") else place)
    sys.path[:0] = dict.fromkeys([os.path.dirname(path), host.folder])
    _run(path, script["source"])


def _run(path: str, source: str) -> None:
    module = sys.modules["__main__"] = types.ModuleType("__main__")
    module.__file__ = sys.argv[0] = path
    # The file is on no disk, so tracebacks get its lines from here.
    linecache.cache[path] = (len(source), None, source.splitlines(keepends=True), path)

    try:
        exec(compile(source, path, "exec", dont_inherit=True), vars(module))
    except (Exception, KeyboardInterrupt) as error:
        frames = error.__traceback__ and error.__traceback__.tb_next
        traceback.print_exception(type(error), error, frames)
        sys.exit(INTERRUPTED if isinstance(error, KeyboardInterrupt) else 1)
