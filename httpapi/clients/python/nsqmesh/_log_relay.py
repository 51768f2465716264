"""Lets a child process log through its parent, so that its lines are those that a thread would write.

The parent has imported the handler's module too. So the log handlers and filters that this import makes in a
child are *twins* of the parent's, but lack what the main script has added. A twin handler writes nothing.
What a job adds later is the child's own, and works there.
"""

import logging
import pickle
import sys
import traceback
import warnings
from collections.abc import Iterator
from contextlib import suppress
from contextvars import ContextVar, copy_context
from types import ModuleType
from typing import Any, Final, TypeAlias
from uuid import UUID

from . import _log_pipe
from ._link import Loggers
from ._log_record import pack_record, unpack_record

# The module and function of a filter, and the field of a record that it has set.
_Write: TypeAlias = tuple[str, str, str]

# A module, and the name of one of its globals.
_Global: TypeAlias = tuple[str, str]

# The name of a context variable, where it is found if it is a global, and its value.
_Variable: TypeAlias = tuple[str, _Global | None, object]

_NOT_SET_UP: Final = logging.NOTSET, True, 0, 0

_writes: Final[ContextVar[set[_Write]]] = ContextVar("nsqmesh_log_writes")


def present_loggers() -> Loggers:
    named = {
        one.name: (one.level, one.propagate, len(one.handlers), len(one.filters))
        for one in _all_loggers()
        if one.level or one.handlers or one.filters or not one.propagate
    }
    captures_warnings = getattr(warnings.showwarning, "__module__", "") == "logging"
    return Loggers(named, logging.root.manager.disable, captures_warnings)


def handle_in_parent(packed: bytes) -> None:
    """It raises nothing, because the child would block once nobody reads its records."""
    try:
        copy_context().run(_handle, *pickle.loads(packed))
    except BaseException as error:
        with suppress(Exception):  # The error's text might have what the filter should have masked.
            frames = "".join(traceback.format_tb(error.__traceback__))
            sys.stderr.write(f"nsqmesh: logging a child's record has raised {type(error).__name__}\n{frames}")


def _handle(
    name: str, is_of_import: bool, writes: set[_Write], context: list[_Variable], packed: bytes
) -> None:
    for label, place, value in context:  # A formatter may add the job's tenant.
        variable = place and getattr(sys.modules.get(place[0]), "__dict__", {}).get(place[1])
        # A new one serves those who search the context by name, as structlog does.
        (variable if isinstance(variable, ContextVar) else ContextVar(label)).set(value)
    record, logger = unpack_record(packed), _nearest_logger(name)
    if is_of_import and not logger.isEnabledFor(record.levelno):  # The import may have set other levels.
        return
    if writes and type(record) is logging.LogRecord:
        record.__class__ = _Filtered
        _writes.set(writes)
    handle = logger.handle if logger.name == name else logger.callHandlers
    if not record.exc_info or (error := record.exc_info[1]) is None:
        handle(record)
        return
    try:
        raise error
    except BaseException:  # Some formatters, such as structlog's, ask sys.exc_info for it.
        error.with_traceback(record.exc_info[2])
        handle(record)


class Relay:
    """Takes over the loggers of a child.

    It replaces `Logger.handle`, because an import could remove a log handler, or add others beside it.
    """

    def __init__(self, pipe: int, loggers: Loggers) -> None:
        self._pipe = pipe
        self._twins: dict[int, object] | None = None  # During the import, all are twins.
        self._globals: dict[ContextVar[object], _Global] = {}
        self._loggers = present_loggers()
        self.follow(loggers)
        manager = logging.root.manager
        plain_handle, plain_get = logging.Logger.handle, manager.getLogger

        def get(name: str) -> logging.Logger:
            """A logger is set up only once it is asked for, as a library may give it a class of its own."""
            new = [one for one in _lineage_of(name) if one not in manager.loggerDict]
            logger = plain_get(name)
            for one in self._loggers.named.keys() & new:
                self._set_up(plain_get(one))
            return logger

        def handle(logger: logging.Logger, record: logging.LogRecord) -> None:
            if logger.parent or logger is logging.root:
                self._handle(logger, record)
            else:  # It was made without getLogger, so the parent's cannot be found.
                plain_handle(logger, record)

        logging.Logger.handle = handle  # type: ignore[method-assign, assignment]
        manager.getLogger = get  # type: ignore[method-assign]

    def end_import(self) -> None:
        self._twins, self._globals = {}, dict(_global_variables())
        for logger in _all_loggers():
            logger.disabled = False
            for handler in logger.handlers:
                self._twins |= {id(one): one for one in (handler, *handler.filters)}
            self._twins |= {id(one): one for one in logger.filters}
        loggers, self._loggers = self._loggers, present_loggers()
        self.follow(loggers)

    def follow(self, loggers: Loggers) -> None:
        """Take over what has changed in the parent."""
        before, self._loggers = self._loggers, loggers
        for name in loggers.named.keys() | before.named.keys():
            is_in_use = name == logging.root.name or name in logging.root.manager.loggerDict
            if is_in_use and loggers.named.get(name) != before.named.get(name):
                self._set_up(logging.getLogger(name))
        if loggers.disabled_level != before.disabled_level:
            logging.disable(loggers.disabled_level)
        if loggers.captures_warnings != before.captures_warnings:
            logging.captureWarnings(loggers.captures_warnings)

    def _set_up(self, logger: logging.Logger) -> None:
        level, logger.propagate, handlers, _ = self._loggers.named.get(logger.name, _NOT_SET_UP)
        logger.setLevel(level)
        if handlers and self._twins is not None and not any(map(self._is_twin, logger.handlers)):
            logger.addHandler(twin := logging.NullHandler())  # So a job's basicConfig does nothing, as there.
            self._twins[id(twin)] = twin

    def _is_twin(self, thing: object) -> bool:
        return self._twins is None or id(thing) in self._twins

    def _handle(self, logger: logging.Logger, record: logging.LogRecord) -> None:
        handlers = list(_handlers_of(logger))
        twins = [one for one in handlers if self._is_twin(one)]
        own = [one for one in handlers if not self._is_twin(one)]
        if self._loggers.named.get(logger.name, _NOT_SET_UP)[3] > sum(map(self._is_twin, logger.filters)):
            own = []  # They would get what a filter of the main script has not seen.
        writes: set[_Write] = set()
        for check in logger.filters:
            if isinstance(verdict := _apply(check, record, writes), logging.LogRecord):
                record = record if self._is_twin(check) and not own else verdict
            elif not verdict and not self._is_twin(check):
                return
            elif not verdict:
                own = []
        if twins or not own:
            self._send(logger, record, twins, writes)
        for handler in own:
            if record.levelno >= handler.level:
                handler.handle(record)

    def _send(
        self,
        logger: logging.Logger,
        record: logging.LogRecord,
        twins: list[logging.Handler],
        writes: set[_Write],
    ) -> None:
        """Twin filters run here too, where they see the job's context. The parent's decide on drops."""
        error = record.exc_info
        for check in (one for twin in twins if record.levelno >= twin.level for one in twin.filters):
            verdict = _apply(check, record, writes)
            if not (verdict or self._is_twin(check)):
                return
            if isinstance(verdict, logging.LogRecord) and not self._is_twin(check):
                record = verdict
        record.exc_info = error  # One handler's filter must not take it from the others.
        variables = copy_context().items()
        context = [(one.name, self._globals.get(one), value) for one, value in variables if _is_plain(value)]
        with suppress(Exception):  # The parent is gone, or the interpreter nearly is.
            packed = pickle.dumps((logger.name, self._twins is None, writes, context, pack_record(record)))
            _log_pipe.write(self._pipe, packed)


class _Noting(logging.LogRecord):
    """Notes in a child which filter adds a field or changes the message."""

    def __setattr__(self, name: str, value: object) -> None:
        if name == "msg" or not hasattr(self, name):
            _writes.get(set()).add(_write_of(name))
        super().__setattr__(name, value)


class _Filtered(logging.LogRecord):
    """Keeps a filter in the parent from repeating what its twin has done, now without the job's context.

    It may still mask the message, as it may know other secrets.
    """

    def __setattr__(self, name: str, value: object) -> None:
        is_repeated = _write_of(name) in _writes.get(())
        if not is_repeated or (name == "msg" and str(self.msg) not in str(value)):
            super().__setattr__(name, value)


def _write_of(field: str) -> _Write:
    setter = sys._getframe(2)
    return str(setter.f_globals.get("__name__")), setter.f_code.co_qualname, field


def _apply(check: Any, record: logging.LogRecord, writes: set[_Write]) -> object:
    token = _writes.set(writes)
    if type(record) is logging.LogRecord:
        record.__class__ = _Noting
    try:
        return getattr(check, "filter", check)(record)
    finally:
        _writes.reset(token)
        if type(record) is _Noting:
            record.__class__ = logging.LogRecord  # type: ignore[assignment]


def _global_variables() -> Iterator[tuple[ContextVar[object], _Global]]:
    """Only a name in a module can tell the parent which of its context variables is meant."""
    for module_name, module in sys.modules.copy().items():
        if type(module) is ModuleType:  # A look at a lazy one would load it.
            for name, value in vars(module).copy().items():
                if type(value) is ContextVar:
                    yield value, (module_name, name)


def _is_plain(value: Any, depth: int = 3) -> bool:
    if depth and type(value) in (dict, list, tuple) and len(value) <= 100:
        parts = list(value.items() if type(value) is dict else value)
        return all(_is_plain(part, depth - 1) for part in parts)
    return type(value) in (str, int, float, bool, type(None), UUID)


def _all_loggers() -> list[logging.Logger]:
    named = logging.root.manager.loggerDict.copy().values()
    return [logging.root, *(one for one in named if isinstance(one, logging.Logger))]


def _handlers_of(logger: logging.Logger | None) -> Iterator[logging.Handler]:
    while logger:
        yield from logger.handlers
        logger = logger.parent if logger.propagate else None


def _nearest_logger(name: str) -> logging.Logger:
    """A logger lives for good, so jobs that each name their own must not fill the parent with them."""
    for one in _lineage_of(name):
        if isinstance(logger := logging.root.manager.loggerDict.get(one), logging.Logger):
            return logger
    return logging.root


def _lineage_of(name: str) -> Iterator[str]:
    while name:
        yield name
        name = name.rpartition(".")[0]
