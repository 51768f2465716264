"""Decides what becomes of a job whose handler has raised an exception, and logs that."""

import asyncio
import threading
from concurrent.futures import BrokenExecutor
from contextlib import suppress
from signal import SIGINT, SIGTERM
from subprocess import CalledProcessError
from typing import Final

from . import _log as log
from ._answer import GIVE_BACK, Answer, answer_to
from ._delivery import Delivery, State
from ._errors import verdict_of
from ._in_flight import InFlight
from ._signals import WAKE_INTERVAL, stop_signals
from ._traces import causes_of, short_error

# How a child process, or the shell around it, ends after the signal of a stop.
_SIGNALLED: Final = (-SIGINT, -SIGTERM, 128 + SIGINT, 128 + SIGTERM)

# The seconds after which the program's end is known, if that was the cause of a failure.
_NOTICE_TIME: Final = 1.5 * WAKE_INTERVAL

# For a job that this process cannot run. Given back at once, it would come straight back.
_LATER: Final = Answer("postpone", delay=5)


class Failures:
    """Answers the failed jobs of one worker. A job keeps its attempt if the program's end has made it fail.

    A stop alone is no such excuse, or a program that stops after each failure would never give up a bad job.

    Attributes:
        is_exiting: Whether the interpreter has begun to call its exit handlers.
    """

    def __init__(self, label: str, in_flight: InFlight) -> None:
        self._label = label
        self._in_flight = in_flight
        self.is_exiting = False

    def answer(self, delivery: Delivery, state: State, error: BaseException) -> None:
        """Answer a job whose handler has raised `error` in a state. It does not block."""
        with suppress(Exception):  # No thread can be started, or the exception cannot be examined.
            if state == "running" and _may_precede_the_end(delivery, error):
                timer = threading.Timer(_NOTICE_TIME, self._answer_now, (delivery, state, error))
                timer.daemon = True
                timer.start()
                return
        self._answer_now(delivery, state, error)

    def _answer_now(self, delivery: Delivery, state: State, error: BaseException) -> None:
        answer = None
        try:
            with suppress(Exception):  # Whatever an exception's class does, its job needs an answer.
                answer = self._decide(delivery, state, error)
        finally:
            self._in_flight.answer(delivery, answer or answer_to(error))

    def _decide(self, delivery: Delivery, state: State, error: BaseException) -> Answer:
        job, error = delivery.job, _unwrapped(error)
        if state == "overdue" and delivery.limit_error:  # Handlers raise anything to obey, even Postpone.
            if not isinstance(error, asyncio.CancelledError):
                delivery.limit_error.add_note(f"Its handler then raised {short_error(error)}")
            error = delivery.limit_error
        elif verdict_of(error) == "Postpone":
            return answer_to(error)
        elif state == "interrupted" or self.is_exiting or _is_from_the_end(delivery, error):
            log.warning("job %s of %s was interrupted, and goes back", job.id, self._label, error=error)
            return GIVE_BACK
        elif state == "waiting" or _is_from_shutdown(error):
            log.warning(
                "job %s of %s goes back, as this process cannot run it", job.id, self._label, error=error
            )
            return _LATER
        report = log.warning if verdict_of(error) else log.error
        report("job %s of %s failed in attempt %s", job.id, self._label, job.attempts, error=error)
        return answer_to(error)


def _unwrapped(error: BaseException) -> BaseException:
    """Return the Postpone, Reject or Retry in a group that holds nothing else, as from a TaskGroup."""
    if not isinstance(error, BaseExceptionGroup):
        return error
    first, *others = map(_unwrapped, error.exceptions)
    verdict = verdict_of(first)
    return first if verdict and all(verdict_of(other) == verdict for other in others) else error


def _may_precede_the_end(delivery: Delivery, error: BaseException) -> bool:
    """A signal to the whole group can end a child first, and asyncio.run cancels all tasks before it ends."""
    return (stop_signals.are_awaited() and _suggests_signal(error)) or _was_cancelled(delivery, error)


def _is_from_the_end(delivery: Delivery, error: BaseException) -> bool:
    if _was_cancelled(delivery, error):
        return delivery.task is not None and not delivery.task.get_loop().is_running()
    return stop_signals.have_come() and _suggests_signal(error)


def _was_cancelled(delivery: Delivery, error: BaseException) -> bool:
    return isinstance(error, asyncio.CancelledError) and bool(delivery.task and delivery.task.cancelling())


def _suggests_signal(error: BaseException) -> bool:
    """Report whether a child process of the handler may have ended by SIGTERM or SIGINT."""
    return any(
        isinstance(cause, BrokenExecutor | KeyboardInterrupt)
        or (isinstance(cause, CalledProcessError) and cause.returncode in _SIGNALLED)
        for cause in causes_of(error)
    )


def _is_from_shutdown(error: BaseException) -> bool:
    """Executors refuse work as soon as the main thread has ended, and other threads may go on for long."""
    return getattr(threading, "_SHUTTING_DOWN", False) and any(
        isinstance(cause, RuntimeError) and str(cause).endswith(("interpreter shutdown", "after shutdown"))
        for cause in causes_of(error)
    )
