"""Finds out, from other threads, whether an event loop is blocked, and by which job."""

import asyncio
from contextlib import suppress
from threading import Lock
from time import monotonic
from types import FrameType
from typing import Any, Final, NamedTuple
from weakref import WeakValueDictionary

from ._delivery import Delivery
from ._stacks import frames_below, frames_of_task, watch_caller


class Blockage(NamedTuple):
    """Says for how many seconds the same code has had the loop, and which job that is, if any."""

    seconds: float
    blocker: Delivery | None


class LoopWatch:
    """All workers on a loop share its watch, because the job that blocks it may belong to any of them.

    Attributes:
        jobs: The jobs whose handlers have begun on the loop. A loop itself holds their tasks only weakly.
        has_answered: Whether the loop has run since the last look that found it free.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.jobs: dict[asyncio.Task[Any] | None, Delivery] = {}
        self._top_frame = watch_caller()
        self._lock = Lock()  # It guards the fields below, but the loop answers without it.
        self.has_answered = True
        self._looked_at = 0.0
        # For how many seconds the question has been open, which task has the loop, and for how long.
        self._silent_for = 0.0
        self._holder: asyncio.Task[Any] | None = None
        self._held_for = 0.0

    def look(self, tick: float) -> Blockage | None:
        """Report whether the loop has not answered for `tick`, which is the time between a caller's looks."""
        with self._lock:
            now = monotonic()
            step = min(
                now - self._looked_at, tick
            )  # This leaves out a time in which the process stood still.
            self._looked_at = now
            if self.has_answered or self.loop.is_closed():
                self._ask()
                return None
            # A loop that goes from one blocking task to the next is slow, but not stuck.
            holder = asyncio.current_task(self.loop)
            self._held_for = step + (self._held_for if holder is self._holder else 0)
            self._holder = holder
            self._silent_for += step
            return Blockage(self._held_for, self.jobs.get(holder)) if self._silent_for >= tick else None

    def frames_of(self, task: asyncio.Task[Any]) -> list[FrameType]:
        """Return where a task waits or runs, the innermost frame first."""
        is_running = task is asyncio.current_task(self.loop)
        return frames_below(self._top_frame()) if is_running else frames_of_task(task)

    def _ask(self) -> None:
        self.has_answered, self._holder, self._silent_for, self._held_for = False, None, 0, 0
        with suppress(RuntimeError):  # The loop is closed.
            self.loop.call_soon_threadsafe(self._answer)

    def _answer(self) -> None:
        self.has_answered = True


_watches: Final[WeakValueDictionary[asyncio.AbstractEventLoop, LoopWatch]] = WeakValueDictionary()


def watch_running_loop() -> LoopWatch:
    loop = asyncio.get_running_loop()
    return _watches.setdefault(loop, LoopWatch(loop))
