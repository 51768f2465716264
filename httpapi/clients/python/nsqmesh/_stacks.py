"""Finds out where a handler is, from another thread."""

import sys
import threading
import traceback
from asyncio import Task
from collections.abc import Callable, Iterable, Iterator
from types import FrameType, TracebackType
from typing import Any, NamedTuple


class Place(NamedTuple):
    """A frame of another process."""

    file: str
    line: int
    function: str
    module: str


def watch_caller() -> Callable[[], FrameType | None]:
    """Return a function that gives the innermost frame of the calling thread."""
    thread = threading.get_ident()
    # Under gevent and eventlet a thread is a greenlet, which has its own frame while another one runs.
    green = sys.modules["greenlet"].getcurrent() if "greenlet" in sys.modules else None
    return lambda: getattr(green, "gr_frame", None) or sys._current_frames().get(thread)


def frames_below(innermost: FrameType | None) -> list[FrameType]:
    """Return a frame and its callers, the innermost first."""
    return [frame for frame, _ in traceback.walk_stack(innermost)] if innermost else []


def frames_of_task(task: Task[Any]) -> list[FrameType]:
    """Return the frames of a task that waits, the innermost first. Task.get_stack would give only one."""
    return list(_awaited_frames(task.get_coro()))[::-1]


def traceback_of(frames: Iterable[FrameType]) -> TracebackType | None:
    """Return the traceback of an exception that the first of the frames would raise now."""
    trace = None
    for frame in frames:
        trace = TracebackType(trace, frame, frame.f_lasti, frame.f_lineno or 0)
    return trace


def traceback_at(places: Iterable[Place]) -> TracebackType | None:
    """Is like `traceback_of`. Only running code has a frame, so this runs a stub for each place."""
    trace, stub = None, compile("own_frame()", "", "eval")
    for file, line, function, module in places:
        code = stub.replace(co_filename=file, co_name=function, co_firstlineno=line)
        frame = eval(code, {"own_frame": sys._getframe, "__name__": module}, {})
        trace = TracebackType(trace, frame, -1, line)
    return trace


def _awaited_frames(coroutine: Any) -> Iterator[FrameType]:
    while frame := getattr(coroutine, "cr_frame", None):
        yield frame
        coroutine = coroutine.cr_await
