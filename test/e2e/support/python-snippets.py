"""Ordinary Python that must give the same results in a service as under uvicorn. Each function is one request."""

import asyncio
import concurrent.futures
import contextlib
import contextvars
import multiprocessing
import os
import sqlite3
import sys
import tempfile
import threading

tenant = contextvars.ContextVar("tenant", default="public")


def square(number):
    return number * number


async def stream_context():
    token = tenant.set("bakery")
    task = asyncio.current_task()
    for _ in range(3):
        yield [tenant.get(), asyncio.current_task() is task]
    tenant.reset(token)
    yield tenant.get()


async def stream_timeout():
    if sys.version_info < (3, 11):
        return
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(None) as limit:
            yield "first"
            limit.reschedule(0)
            await asyncio.Event().wait()
    yield "timed out"


async def stream_cancel_scope():
    import anyio

    with anyio.CancelScope() as scope:
        yield "first"
        scope.cancel()
        await anyio.sleep_forever()
    yield scope.cancelled_caught


def stream_plain():
    yield from range(3)


def pools():
    def run(method):
        with concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context(method)) as pool:
            return list(pool.map(square, [2, 3]))

    return [run(method) for method in ("fork", "spawn", "forkserver")]


def temporary_file():
    with tempfile.NamedTemporaryFile() as file, contextlib.closing(sqlite3.connect(file.name)) as database:
        database.execute("CREATE TABLE a (b)")
        return os.path.getsize(file.name) > 0


def plain_thread():
    return [threading.current_thread() is threading.main_thread(), tenant.get(), asyncio.run(asyncio.sleep(0, 1))]


async def subprocess_output():
    process = await asyncio.create_subprocess_exec(sys.executable, "-c", "print(1)", stdout=asyncio.subprocess.PIPE)
    return (await process.communicate())[0].decode()
