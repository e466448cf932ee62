"""Sends the records of `logging` to the node, however the service configures it.

A handler on the root logger would not do: `fileConfig`, `dictConfig` and `basicConfig(force=True)` remove it.
"""

from __future__ import annotations

import functools
import logging
import logging.config
import sys
from typing import Any

from ._errors import describe_error
from ._link import CURRENT_CALL, Link, Message
from ._values import printable

LOG_CHARACTERS_MAX = 16_384
RECORD_ATTRIBUTES = {*vars(logging.makeLogRecord({})), "message", "asctime"}
LEVELS = ("DEBUG", "DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL")
#: `self.logger`, and the loggers of this package.
OWN_LOGGERS = ("Service.", "layers.")


class NodeLog(logging.Handler):
    """Takes the place of the console. It is used without its lock, because a finalizer may log at any point."""

    def __init__(self, link: Link) -> None:
        super().__init__()
        self._link = link

    def route(self, logger: logging.Logger, record: logging.LogRecord) -> None:
        """Does the work of `Logger.callHandlers`. The node gets a record once, however many handlers would print it."""
        chain = [logger]
        while chain[-1].propagate and chain[-1].parent:
            chain.append(chain[-1].parent)
        handlers = [handler for it in chain for handler in it.handlers]

        if chain[-1] is logging.root:
            is_wanted = not any(map(_is_console, logging.root.handlers))
        else:
            is_wanted = not handlers and record.levelno >= logging.WARNING

        is_printed = False
        for handler in handlers:
            if record.levelno < handler.level:
                continue
            if not _is_console(handler):
                handler.handle(record)
            elif _has_own_format(handler):
                is_printed = bool(handler.handle(record)) or is_printed
            elif accepted := handler.filter(record):
                is_wanted = True
                # Since Python 3.12, a filter may return a changed copy.
                record = accepted if isinstance(accepted, logging.LogRecord) else record

        if is_wanted and not is_printed:
            self.emit(record)

    def emit(self, record: logging.LogRecord) -> None:
        try:
            if self._link.is_forked:
                print(record.levelname, self.format(record), file=sys.stderr)
            else:
                self._link.notify(_message_of(record), CURRENT_CALL.get())
        except Exception:
            self.handleError(record)


def send_logs_to(link: Link) -> None:
    log = NodeLog(link)
    logging.root.setLevel(logging.INFO)
    setattr(logging.Logger, "callHandlers", lambda logger, record: log.route(logger, record))  # noqa: B010
    _keep_existing_loggers()


def _keep_existing_loggers() -> None:
    """By default, a configuration disables every logger that it does not name. Alembic applies one to migrate."""
    file_config, dict_config = logging.config.fileConfig, logging.config.dictConfig

    @functools.wraps(file_config)
    def from_file(fname: Any, defaults: Any = None, disable_existing_loggers: bool = False, *a: Any, **k: Any) -> None:
        file_config(fname, defaults, disable_existing_loggers, *a, **k)
        _enable_own_loggers()

    @functools.wraps(dict_config)
    def from_dict(config: Any) -> None:
        dict_config({"disable_existing_loggers": False, **config})
        _enable_own_loggers()

    vars(logging.config).update(fileConfig=from_file, dictConfig=from_dict)


def _enable_own_loggers() -> None:
    for name, logger in logging.root.manager.loggerDict.copy().items():
        if name.startswith(OWN_LOGGERS) and isinstance(logger, logging.Logger):
            logger.disabled = False


def _is_console(handler: logging.Handler) -> bool:
    return isinstance(handler, logging.StreamHandler) and handler.stream in (sys.stdout, sys.stderr)


def _has_own_format(handler: logging.Handler) -> bool:
    """Code of the service may render a record as JSON, or remove secrets from it, so it must not be bypassed."""
    is_standard = handler.formatter is None or type(handler.formatter) is logging.Formatter
    return not is_standard or type(handler) is not logging.StreamHandler


def _message_of(record: logging.LogRecord) -> Message:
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
