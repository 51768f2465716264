"""Lets a child process log through its parent. Only the parent's log handlers write."""

import logging
import pickle
import sys
import traceback
import warnings
from collections import OrderedDict, defaultdict
from collections.abc import Iterator
from contextlib import suppress
from contextvars import Context, ContextVar, copy_context
from decimal import Decimal
from functools import lru_cache
from numbers import Integral, Real
from types import ModuleType, NoneType
from typing import Any, Final
from uuid import UUID

from . import _log_pipe
from ._link import Cause, LogSettings, described_chain, error_from

_PLAIN: Final = frozenset({str, bytes, int, float, bool, NoneType, Decimal, UUID})

# The fields of a record that are the arguments of its factory.
_ARGUMENTS: Final = "name levelno pathname lineno msg args exc_info funcName stack_info"

_loggers: Final = logging.root.manager.loggerDict


def log_settings() -> LogSettings:
    levels = {name: level for name, one in _loggers.copy().items() if (level := getattr(one, "level", 0))}
    return LogSettings(logging.root.level, levels, warnings.showwarning.__module__ == "logging")


def send_records(pipe: int, settings: LogSettings) -> None:
    """Take over a child's logging. A QueueHandler would not do: an import may remove it, or add others."""

    def level_of(logger: logging.Logger) -> int:
        """Calling getLogger to set levels would deny a library its own class of loggers."""
        for name in _lineage_of(logger.name):
            if level := settings.levels.get(name) or getattr(_loggers.get(name), "level", 0):
                return level
        return settings.root_level

    def send(logger: logging.Logger, record: logging.LogRecord) -> None:
        if verdict := logger.filter(record):  # A module that only jobs import may mask too.
            with suppress(OSError):  # The parent is gone.
                _log_pipe.write(pipe, _pack(verdict if isinstance(verdict, logging.LogRecord) else record))

    logging.Logger.getEffectiveLevel = level_of  # type: ignore[method-assign, assignment]
    logging.Logger.handle = send  # type: ignore[method-assign, assignment]
    logging.captureWarnings(settings.captures_warnings)


def reset_loggers() -> None:
    """Undo what the handler's import has done. It has done the same in the parent, where that holds."""
    for logger in logging.root, *_loggers.copy().values():
        if isinstance(logger, logging.Logger):
            logger.disabled, logger.filters = False, []


def handle_records(pipe: int) -> None:
    """Log what a child sends, until it is gone. This goes on after any error, or the child would block."""
    for packed in _log_pipe.read(pipe):
        try:
            Context().run(_handle, *pickle.loads(packed))
        except BaseException as error:
            with suppress(Exception):  # The error's text might have what a filter should have masked.
                frames = "".join(traceback.format_tb(error.__traceback__))
                sys.stderr.write(f"nsqmesh: a child's log record has raised {type(error).__name__}\n{frames}")


def _pack(record: logging.LogRecord) -> bytes:
    fields = {name: _plain(value) for name, value in vars(record).items() if name != "exc_info"}
    try:
        fields["args"] and str(fields["msg"]) % fields["args"]
    except Exception:  # The format needs an object that has become a text.
        with suppress(Exception):  # Or it is wrong, which the parent's handlers report.
            fields["msg"], fields["args"] = record.getMessage(), ()
    error = record.exc_info[1] if record.exc_info else None
    context = [(one.name, _places_of(one), value) for one, value in copy_context().items() if _is_flat(value)]
    return pickle.dumps((fields, [] if error is None else described_chain(error), context))


def _handle(fields: dict[str, Any], causes: list[Cause], context: list[Any]) -> None:
    # A logger lives for good, so jobs that each name their own must not fill the parent with them.
    known = map(_loggers.get, _lineage_of(fields["name"]))
    logger = next((one for one in known if isinstance(one, logging.Logger)), logging.root)
    if fields["levelno"] < max(logger.getEffectiveLevel(), logger.manager.disable + 1):
        return
    for label, places, value in context:  # A filter or a formatter may add the job's id.
        found = (getattr(sys.modules.get(module), name, None) for module, name in places)
        # A new one serves those who search the context by name, as structlog does.
        next((one for one in found if isinstance(one, ContextVar)), ContextVar(label)).set(value)
    if isinstance(fields["args"], dict):  # A record unwraps a single mapping.
        fields["args"] = (fields["args"],)
    error = error_from(causes)
    trace = error.__traceback__ if error else None
    fields["exc_info"] = error and (type(error), error, trace)
    record = logging.getLogRecordFactory()(*map(fields.pop, _ARGUMENTS.split()))  # A factory may mask too.
    vars(record).update(fields)
    handle = logger.handle if logger.name == record.name else logger.callHandlers
    if error is None:
        handle(record)
        return
    try:
        raise error
    except Exception:  # Some formatters, such as structlog's, ask sys.exc_info for the traceback.
        error.__traceback__ = trace
        handle(record)


class _Text(str):
    """Stands in for an object, under both %s and %r."""

    shown = ""

    def __repr__(self) -> str:
        return self.shown


def _plain(value: Any, outer: tuple[int, ...] = ()) -> Any:
    """Return what the parent can unpickle without any import. Containers stay, as filters mask by key."""
    if type(value) in _PLAIN:
        return value
    if id(value) in outer or len(outer) > 20:
        return "..."
    outer += (id(value),)
    with suppress(Exception):  # Its class may be broken in any way, or another thread is changing it.
        if type(value) in (dict, OrderedDict, defaultdict):  # Another class may hide secrets in its text.
            return {_plain(key, outer): _plain(part, outer) for key, part in value.items()}
        if type(value) in (list, tuple, set):
            return type(value)(_plain(part, outer) for part in value)
        if isinstance(value, Real):
            return int(value) if isinstance(value, Integral) else float(value)
        text = _Text(value)
        text.shown = repr(value)
        return text
    return object.__repr__(value)


def _is_flat(value: object) -> bool:
    return _PLAIN.issuperset(map(type, [*value, *value.values()] if type(value) is dict else [value]))


@lru_cache(maxsize=1000)
def _places_of(variable: ContextVar[object]) -> list[tuple[str, str]]:
    """Only a name in a module can tell the parent which of its context variables is meant."""
    modules = ((name, one) for name, one in sys.modules.copy().items() if type(one) is ModuleType)
    return [
        (name, key) for name, one in modules for key, value in vars(one).copy().items() if value is variable
    ]


def _lineage_of(name: str) -> Iterator[str]:
    while name:
        yield name
        name = name.rpartition(".")[0]
