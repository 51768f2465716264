"""Keeps what one job leaves behind from the next: its context variables, and what its frames hold."""

import decimal
import gc
import sys
import traceback
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar, copy_context
from functools import lru_cache
from types import FrameType
from typing import Any, ParamSpec, TypeVar

_Arguments = ParamSpec("_Arguments")
_Result = TypeVar("_Result")


def run_apart(
    function: Callable[_Arguments, _Result], *args: _Arguments.args, **kwargs: _Arguments.kwargs
) -> _Result:
    """Call a function in a copy of the thread's context.

    Only Django's clients and the settings of `decimal` outlast that. Python documents those as the thread's,
    so a program that sets them once would silently round otherwise in its later jobs.
    """
    context = copy_context()
    try:
        return context.run(function, *args, **kwargs)
    finally:
        for variable, value in context.items():
            if type(value) is decimal.Context or (
                variable.name == "asgiref.local" and _holds_clients(variable)
            ):
                variable.set(value)


def release_frames(error: BaseException | None) -> None:
    """Drop the local variables of the ended frames of an exception, and of all that led to it.

    A reference cycle or a record of the log may keep an exception for long, and with it a generator that has
    a transaction or a lock open. Call this on the job's own thread, to which those belong.
    """
    if error is None:
        return
    errors: list[BaseException | None] = [error]
    seen = set()
    while errors:
        if (error := errors.pop()) is None or id(error) in seen:
            continue
        seen.add(id(error))
        with suppress(Exception):  # Its class may be broken in any way.
            for frame, _ in traceback.walk_tb(error.__traceback__):
                _release(frame)
            errors += error.__cause__, error.__context__
            if isinstance(error, BaseExceptionGroup):
                errors += error.exceptions


def _release(frame: FrameType) -> None:
    if sys.version_info >= (3, 13):
        with suppress(RuntimeError):  # It has not ended.
            frame.clear()
    elif gc.is_tracked(frame):  # It has ended. These releases would close another's coroutine that waits.
        frame.clear()
        _ = frame.f_locals  # This empties the copy that an error tracker may have caused.


@lru_cache(maxsize=1000)
def _holds_clients(variable: ContextVar[Any]) -> bool:
    """Report whether a BaseConnectionHandler, such as Django's `caches`, keeps its clients in a variable.

    Other users of asgiref's Local keep a tenant or a language there. Django has no list of these handlers,
    so this searches the heap, once for each variable.
    """
    if not (base := getattr(sys.modules.get("django.utils.connection"), "BaseConnectionHandler", None)):
        return False
    classes = [base]
    for known in classes:
        classes += known.__subclasses__()
    for handler in gc.get_referrers(*classes):
        with suppress(AttributeError):
            if type(handler) in classes and handler._connections._storage._data is variable:
                return True
    return False
