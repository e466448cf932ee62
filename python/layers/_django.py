"""Does for a call what Django does for a request: it drops the database connections that are broken or too old."""

from __future__ import annotations

import importlib
import logging
import sys
from collections.abc import Awaitable
from typing import Any, Callable


def has_django() -> bool:
    return "django.db" in sys.modules


def in_thread(function: Callable[[], Any]) -> Any:
    """Each thread has connections of its own, and keeps them for `CONN_MAX_AGE`."""
    _close(lambda db: db.close_old_connections())
    try:
        return function()
    finally:
        _close(lambda db: db.close_old_connections())


async def on_event_loop(function: Callable[[], Awaitable[Any]]) -> Any:
    """As under an ASGI server, the async ORM gets a thread for this call, whose connections end with it."""
    sync = importlib.import_module("asgiref.sync")
    async with sync.ThreadSensitiveContext() as context:
        try:
            return await function()
        finally:
            # Most calls have not needed that thread, and should not start it now.
            if context in getattr(sync.SyncToAsync, "context_to_thread_executor", [context]):
                await sync.sync_to_async(_close)(lambda db: db.connections.close_all())


def _close(action: Callable[[Any], None]) -> None:
    db = sys.modules.get("django.db")
    # Another thread may still be importing it.
    if not hasattr(db, "close_old_connections") or not sys.modules["django.conf"].settings.configured:
        return

    try:
        action(db)
    except Exception:
        logging.getLogger(__name__).exception("Failed to close Django's database connections")
