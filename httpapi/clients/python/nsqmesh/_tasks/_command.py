"""What `python -m nsqmesh` and Django's `nsqmesh_worker` share."""

import atexit
import signal
import threading
from argparse import ArgumentParser
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

from .._errors import RequestError
from .._exit import exit_by_force

# These end a command with their text alone.
ERRORS: Final = (RequestError, TimeoutError, ChildProcessError, ValueError)

# The seconds for which Python may wait for the threads of abandoned tasks.
_EXIT_GRACE: Final = 5


class _Option(NamedTuple):
    metavar: str
    default: int | None
    help: str


# By their names in `work`.
_OPTIONS: Final = {
    "concurrency": _Option("N", 1, "How many tasks of each queue run at a time."),
    "processes": _Option("N", None, "Run the tasks of each queue in this many child processes instead."),
    "recycle_jobs": _Option("N", None, "Replace a child process after this many tasks."),
    "recycle_mb": _Option(
        "N", None, "Replace a child process after a task that leaves it larger than this, in MiB."
    ),
    "msg_timeout": _Option("SECONDS", 60, "How long after a crash of this worker its tasks run again."),
    "stop_timeout": _Option(
        "SECONDS", 25, "How long a stop waits for running tasks, besides five last seconds."
    ),
}


def add_options(parser: ArgumentParser) -> None:
    parser.add_argument(
        "queues", nargs="*", metavar="QUEUE", help="The queues to work on. The default is all."
    )
    for name, (metavar, default, text) in _OPTIONS.items():
        parser.add_argument(
            f"--{name.replace('_', '-')}",
            type=int if metavar == "N" else float,
            default=default,
            metavar=metavar,
            help=text if default is None else f"{text} The default is {default}.",
        )


def work_options(parsed: Mapping[str, Any]) -> dict[str, Any]:
    return {name: parsed[name] for name in _OPTIONS}


def start_line(topics: list[str], processes: int | None) -> str:
    """Users of Celery take the number of processes for a total, but it counts for each queue."""
    count = (processes or 0) * len(topics)
    where = f" in {count} {'process' if count == 1 else 'processes'}" if count else ""
    return f"Running the tasks of {', '.join(topics)}{where}."


def exit_despite_threads() -> None:
    """Python would wait for the thread on which an abandoned task runs."""
    timer = threading.Timer(_EXIT_GRACE, exit_by_force)
    timer.daemon = True
    timer.start()
    # By then that wait is over, and the other exit handlers may take their time.
    atexit.register(timer.cancel)


@contextmanager
def handling_sigterm(stop: Callable[[], object]) -> Iterator[None]:
    """Until `run` takes over, SIGTERM would kill the tasks that the first workers have begun."""
    if threading.current_thread() is not threading.main_thread():  # Django's reloader has the signals.
        yield
        return
    previous = signal.signal(signal.SIGTERM, lambda *_: stop())
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, previous)
