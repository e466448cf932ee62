"""Writes a task or an event through the app's own database connection, as src/service/calls/transaction.ts does."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import json
import logging
import re
import sys
from collections.abc import Coroutine, Sequence
from typing import Any, Callable

from ._errors import CallError
from ._link import Call, Link, Message
from ._threads import is_in_event_loop
from ._watched import Watched

PROBE = (
    "SELECT txid_current()::text, "
    "to_char(pg_postmaster_start_time() AT TIME ZONE 'UTC', 'YYYYMMDDHH24MISSUS') || ' ' || current_database()"
)
JOIN = {"type": "call", "service": "system", "target": "local", "method": "join_transaction"}
NOT_IN_TRANSACTION = (
    "the connection has no open transaction. Begin one, as with transaction.atomic(), "
    "and await this call before you commit"
)
UNSUPPORTED = (
    "transaction is not a PostgreSQL connection of a supported library. Pass a connection of psycopg or asyncpg, "
    "a Session or Connection of SQLAlchemy, or django.db.connection. A pool or an Engine has no transaction"
)

#: Runs a statement whose placeholders are `$1`, `$2` and so on, and returns its first row or an awaitable of it.
Query = Callable[[str, Sequence[str]], Any]


class Transaction:
    """One write. It finds the driver's connection before it is awaited, because Django has another in an event loop."""

    def __init__(self, connection: Any, failure: str, link: Link | None, call: Call | None) -> None:
        self._link = link
        self._call = call
        self._failure = failure
        query = _query_of(connection)
        if query is None:
            raise self._invalid(UNSUPPORTED)
        self._query = query

    def queue(self, path: tuple[str, ...], params: Any, options: Message) -> Coroutine[Any, Any, Any]:
        """`path` and `options` are those of the proxy."""
        if path[1:-1] != ("later",) or options.keys() & {"timeoutMs", "retries"}:
            fix = "Write proxy(transaction=...).SERVICE.later.METHOD, without timeout and retries"
            raise CallError("P2P_RPC_INVALID_REQUEST", f"{self._failure}: only a task can join a transaction. {fix}")

        given = {"delay_ms": options.get("delayMs"), "id": options.get("taskId"), "key": options.get("key")}
        task = {"method": f"{path[0]}/{path[-1]}", "params": params}
        task.update((name, it) for name, it in given.items() if it is not None)
        return self._start(self._write({"task": task}, options.get("subject")))

    def publish(self, topic: str, data: Any) -> Coroutine[Any, Any, Any]:
        return self._start(self._publish(topic, data))

    def _start(self, write: Coroutine[Any, Any, Any]) -> Coroutine[Any, Any, Any]:
        """A thread writes immediately. On an event loop, a write that nobody awaits would race with the commit."""
        if is_in_event_loop():
            text = f"{self._failure}: it was not awaited, so the transaction does not contain it. Add await"
            return Watched(write, lambda: logging.getLogger(__name__).error(text))

        # The connection belongs to this thread, and would block the service's event loop.
        return Watched(_result(asyncio.run(write)))

    async def _publish(self, topic: str, data: Any) -> None:
        text = json.dumps(data, separators=(",", ":"), ensure_ascii=False)
        await self._write({"event": {"topic": topic, "data": text}}, None)

    async def _write(self, content: Message, subject: Any) -> Message:
        if self._link is None:
            raise RuntimeError(f"{self._failure} in a transaction without a node. In a test, use a mock")

        try:
            transaction, database = await _result(self._query(PROBE, ()))
        except Exception as error:
            raise self._invalid(f"the transaction cannot be used: {error}") from error

        params = {"connection": {"transaction": transaction, "database": database}, **content}
        request = {**JOIN, "params": params, **({"subject": subject} if subject else {})}
        joined = (await asyncio.wrap_future(self._link.request(request, self._call)[1]))["value"]
        if await _result(self._query(joined["statement"], joined["values"])) is None:
            raise self._invalid(NOT_IN_TRANSACTION)
        return {"task": joined.get("task")}

    def _invalid(self, reason: str) -> CallError:
        return CallError("P2P_TASK_TRANSACTION_INVALID", f"{self._failure}: {reason}")


def _query_of(given: Any) -> Query | None:
    """Goes down to the driver, because SQLAlchemy and Django put a statement's values in their errors and logs."""
    classes = {(cls.__module__.partition(".")[0], cls.__name__) for cls in type(given).__mro__}

    def is_a(package: str, *names: str) -> bool:
        return any((package, name) in classes for name in names)

    if is_a("django", "ConnectionProxy", "BaseDatabaseWrapper"):
        if given.connection is None:
            given.ensure_connection()
        return _query_of(given.connection)
    if is_a("sqlalchemy", "scoped_session", "async_scoped_session"):
        return _query_of(given())
    if is_a("sqlalchemy", "AsyncSession", "AsyncConnection"):
        return lambda sql, values: given.run_sync(_run_sqlalchemy, sql, values)
    if is_a("sqlalchemy", "Session", "Connection"):
        return lambda sql, values: _run_sqlalchemy(given, sql, values)
    if is_a("psycopg", "Transaction", "AsyncTransaction", "Cursor", "AsyncCursor") or is_a("psycopg2", "cursor"):
        return _query_of(given.connection)
    if is_a("psycopg", "AsyncConnection"):
        return lambda sql, values: _run_psycopg_async(given, sql, values)
    if is_a("psycopg", "Connection") or is_a("psycopg2", "connection"):
        return lambda sql, values: _run_cursor(given, _with_percent(sql), values)
    if is_a("asyncpg", "Connection", "PoolConnectionProxy"):
        return lambda sql, values: given.fetchrow(sql, *values)
    return None


def _run_sqlalchemy(given: Any, sql: str, values: Sequence[str]) -> Any:
    connection = given if hasattr(given, "exec_driver_sql") else given.connection()
    # SQLAlchemy commits only a transaction that it has seen begin.
    if not values:
        return connection.exec_driver_sql(sql).first()

    is_numbered = connection.dialect.paramstyle == "numeric_dollar"
    return _run_cursor(connection.connection, sql if is_numbered else _with_percent(sql), values)


def _run_cursor(connection: Any, sql: str, values: Sequence[str]) -> Any:
    with contextlib.closing(_plain_cursor(connection)) as cursor:
        cursor.execute(sql, tuple(values))
        return cursor.fetchone()


async def _run_psycopg_async(connection: Any, sql: str, values: Sequence[str]) -> Any:
    async with _plain_cursor(connection) as cursor:
        await cursor.execute(_with_percent(sql), tuple(values))
        return await cursor.fetchone()


def _plain_cursor(connection: Any) -> Any:
    """The app may have chosen rows that are dictionaries or objects."""
    packages = {cls.__module__.partition(".")[0] for cls in type(connection).__mro__}
    if "psycopg2" in packages:
        return connection.cursor(cursor_factory=sys.modules["psycopg2.extensions"].cursor)
    if "psycopg" in packages:
        return connection.cursor(row_factory=lambda _cursor: tuple)
    return connection.cursor()


def _with_percent(sql: str) -> str:
    return re.sub(r"\$\d", "%s", sql)


async def _result(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value
