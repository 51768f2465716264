"""The package's log, which never raises."""

import logging
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from ._traces import short_error

_logger: Final = logging.getLogger("nsqmesh")


def warning(message: str, *args: object, error: BaseException | None = None) -> None:
    _log(logging.WARNING, message, args, error)


def error(message: str, *args: object, error: BaseException | None = None) -> None:
    _log(logging.ERROR, message, args, error)


def aside(write: Callable[[], None]) -> None:
    """Call a function that logs, but wait at most a second. A stuck handler may hold a lock of logging."""
    thread = threading.Thread(target=write, name="nsqmesh log", daemon=True)
    with suppress(RuntimeError):  # No thread can be started.
        thread.start()
        thread.join(1)


def _log(level: int, message: str, args: tuple[object, ...], error: BaseException | None) -> None:
    """A program's filter or handler may raise, which must not end a thread or hide a result."""
    try:
        _logger.log(level, message, *args, exc_info=error, stacklevel=3)
    except BaseException as failure:
        if not isinstance(failure, Exception) and threading.current_thread() is threading.main_thread():
            raise  # It is probably Ctrl-C.
        if error is not None:  # Python cannot print every exception; see whole_trace.
            _log(level, message + ": %s", (*args, short_error(error)), None)
            return
        with suppress(Exception):
            print(f"nsqmesh: {message % args} (logging has raised {failure!r})", file=sys.stderr)
