"""Finds what a job has left behind in its child process, and what later jobs would suffer from."""

import errno
import os
import resource
import signal
import sys
import threading
from contextlib import suppress
from functools import lru_cache
from select import POLLNVAL, poll  # gevent replaces the module's own.
from typing import Any, Final

from ._traces import causes_of

# A child that holds one of this many highest descriptors gets no further job.
_SPARE_DESCRIPTORS: Final = 8

_TIMERS: Final = signal.ITIMER_REAL, signal.ITIMER_VIRTUAL, signal.ITIMER_PROF

_NO_DESCRIPTORS: Final = "has run out of file descriptors"


class Wear:
    """Each finding completes the sentence "The process ...", and is "" if there is none.

    What an import or a finished job has changed is taken to be on purpose. What a failed job has changed is
    not undone, because a module that it has imported may rely on that. Only a new process is surely right.
    """

    def __init__(self) -> None:
        self._umask = 0o077
        self.begin_job()

    def begin_job(self) -> None:
        self._before = self._state()
        self._threads = threading.enumerate()
        self._intervals = [signal.getitimer(timer)[1] for timer in _TIMERS]

    def of_failure(self, error: BaseException | None, had_alarm: bool) -> str:
        has_timer = had_alarm or any(
            isinstance(thread, threading.Timer) and not thread.finished.is_set()
            for thread in threading.enumerate()
            if thread not in self._threads
        )
        if has_timer:
            return "has a timer that a failed job has left running"
        for name, value in self._state().items():
            if value != self._before[name]:
                return f"has had its {name} changed by a failed job"
        with suppress(Exception):  # What a job has filled may stay full.
            for cause in causes_of(error):
                if isinstance(cause, MemoryError):
                    return "has run out of memory"
                if isinstance(cause, OSError) and cause.errno == errno.EMFILE:
                    return _NO_DESCRIPTORS
        return ""

    def of_any_job(self) -> str:
        """Many libraries report a lack of descriptors as another error, so this looks at the last ones.

        The system gives those out only when all others are taken.
        """
        last = _last_descriptors(resource.getrlimit(resource.RLIMIT_NOFILE)[0])
        closed = [events for _, events in last.poll(0)].count(POLLNVAL)
        return "" if closed == _SPARE_DESCRIPTORS else _NO_DESCRIPTORS

    def stop_alarms(self) -> bool:
        """Report whether one was pending. A periodic one from before the job, as of a profiler, goes on."""
        has_found_one = False
        for timer, earlier_interval in zip(_TIMERS, self._intervals, strict=True):
            left, interval = signal.getitimer(timer)
            if left and not (interval and interval == earlier_interval):
                signal.setitimer(timer, 0)
                has_found_one = True
        return has_found_one

    def _state(self) -> dict[str, object]:
        # Only setting the umask reads it. With its last value, other threads notice nothing.
        if (umask := os.umask(self._umask)) != self._umask:
            os.umask(umask)
            self._umask = umask
        directory = None
        with suppress(OSError):  # It has been removed.
            directory = os.getcwd()
        return {
            "working directory": directory,
            "environment": getattr(os.environ, "_data", os.environ).copy(),  # That saves decoding it.
            "umask": umask,
            "standard streams": (sys.stdin, sys.stdout, sys.stderr),
        }


@lru_cache(maxsize=1)
def _last_descriptors(limit: int) -> Any:
    end, watched = limit if 0 <= limit < 2**31 else 2**31, poll()  # The limit may be infinite.
    for descriptor in range(end)[-_SPARE_DESCRIPTORS:]:
        watched.register(descriptor, 0)
    return watched


def megabytes() -> float:
    """Return the memory that this process holds now, without mapped files, which the system can drop."""
    if sys.platform == "linux":  # Here ru_maxrss would begin at the parent's size.
        with suppress(OSError, KeyError), open("/proc/self/status", "rb") as file:
            sizes = {
                line.split()[0]: line.split()[1] for line in file if line.startswith((b"VmRSS", b"RssFile"))
            }
            return (int(sizes[b"VmRSS:"]) - int(sizes.get(b"RssFile:", 0))) / 2**10
        return 0  # The job's outcome must not depend on this.
    if sys.platform == "darwin":
        with suppress(Exception):
            import ctypes

            usage = (ctypes.c_uint64 * 12)()  # This is rusage_info_v0, with ri_phys_footprint at index 9.
            if ctypes.CDLL(None).proc_pid_rusage(os.getpid(), 0, usage) == 0:
                return int(usage[9]) / 2**20
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / (2**20 if sys.platform == "darwin" else 2**10)
