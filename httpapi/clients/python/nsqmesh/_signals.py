"""Handles SIGTERM and SIGINT while a client's `run` waits."""

import _thread
import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from time import monotonic
from typing import Any, Final

# Python handles signals only in the main thread, and not every signal wakes that thread.
# So a client sleeps for at most this number of seconds at a time.
WAKE_INTERVAL: Final = 1

# A signal to a process group arrives twice if a wrapper, such as timeout, passes its own copy on.
# So signals within this number of seconds count as one.
_ECHO_TIME: Final = 0.25


class _StopSignals:
    """Passes the first signal to all clients that run, and ends the process at the second."""

    def __init__(self) -> None:
        self._callbacks: list[Callable[[], object]] = []
        self._previous_handlers: dict[int, Any] = {}
        self._received_at: float | None = None
        if hasattr(os, "register_at_fork"):  # A job's child process must still end on SIGTERM.
            os.register_at_fork(after_in_child=self._restore)

    @contextmanager
    def calling(self, callback: Callable[[], object]) -> Iterator[None]:
        """Call `callback` on a thread at the first signal. Outside the main thread this does nothing."""
        if not _is_main_thread():
            yield
            return
        self._callbacks.append(callback)
        if not self._previous_handlers:
            self._received_at = None
            for number in signal.SIGINT, signal.SIGTERM:
                self._previous_handlers[number] = signal.signal(number, self._handle)
        elif self._received_at is not None:
            _thread.start_new_thread(callback, ())
        try:
            yield
        finally:
            self._callbacks.remove(callback)
            if not self._callbacks:
                self._restore()

    def are_handled(self) -> bool:
        """Report whether a `run` waits for a signal, or has got one."""
        return bool(self._previous_handlers)

    def have_come(self) -> bool:
        """Report whether a `run` is closing because of a signal."""
        return self.are_handled() and self._received_at is not None

    def _restore(self) -> None:
        while self._previous_handlers:
            number, handler = self._previous_handlers.popitem()
            signal.signal(number, handler or signal.SIG_DFL)

    def _handle(self, number: int, _frame: object) -> None:
        if self._received_at is not None:
            if monotonic() > self._received_at + _ECHO_TIME:
                os._exit(128 + number)
            return
        self._received_at = monotonic()
        for callback in self._callbacks:
            # The interrupted code may hold a lock that it needs. Thread.start waits, which gevent forbids.
            _thread.start_new_thread(callback, ())


def _is_main_thread() -> bool:
    if threading.current_thread() is threading.main_thread():
        return True
    # Under eventlet, threading does not know. Only the first greenlet of the first thread has no parent.
    if "eventlet" not in sys.modules or sys.modules["greenlet"].getcurrent().parent is not None:
        return False
    return threading.get_native_id() == os.getpid()  # This holds on Linux.


stop_signals: Final = _StopSignals()
