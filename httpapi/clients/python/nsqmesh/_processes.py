"""Calls a worker's handler in child processes. Each place has a thread, which keeps a child ready in it."""

import io
import pickle
import sys
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from queue import Empty, SimpleQueue
from threading import Event, Lock, local
from time import monotonic
from types import FunctionType
from typing import Any, Final, TypeAlias

from . import _child
from . import _log as log
from ._delivery import Delivery
from ._endings import Endings
from ._failures import Failure
from ._framework import Death, Fate, Framework
from ._handlers import Handler, check_handler, is_async
from ._link import Greeting
from ._log_relay import log_settings
from ._places import Places
from ._process import EXIT_TIME, NotBegun, Process, command_for_children

# The seconds without any child after which a start that fails ends `run`.
_GIVE_UP_AFTER: Final = 60

# The longest pause between two starts of a child, and the time between two looks at an idle one, in seconds.
_LONGEST_PAUSE: Final = 10
_IDLE_INTERVAL: Final = 0.5

# It brings a place its jobs. None only wakes its thread.
_Inbox: TypeAlias = SimpleQueue[Delivery | None]


class Processes:
    """A place is vacant while it has no child that has imported the handler, and so asks for no job.

    While no child can start, this keeps calling `on_no_child` with an error that says so.
    """

    watch = None
    grace: float = 30  # Only a child that outlives SIGKILL, as on a dead network volume, becomes stuck.

    def __init__(
        self,
        handler: Handler,
        label: str,
        places: Places,
        endings: Endings,
        *,
        recycle_jobs: int | None,
        recycle_mb: int | None,
        on_no_child: Callable[[OSError], None],
    ) -> None:
        check_handler(handler)
        if is_async(handler):
            raise TypeError(_child.NEEDS_PLAIN_HANDLER)
        self._greeting = Greeting(list(sys.argv), _pickled(handler), log_settings(), recycle_mb is not None)
        self._command = command_for_children()
        self._framework = handler if isinstance(handler, Framework) else None
        self._label = label
        self._places = places
        self._endings = endings
        self._recycle_jobs = recycle_jobs
        self._recycle_mb = recycle_mb
        self._on_no_child = on_no_child
        self._threads = [(_Inbox(), Event()) for _ in range(places.count)]  # Each sets its event as it ends.
        self._own_thread = local()
        self._closed = Event()
        self._lock = Lock()  # It guards the three fields below.
        self._idle: list[_Inbox] = []
        self._started: Future[None] = Future()
        self._had_child_at = monotonic()
        places.vacate(places.count)

    def loops(self) -> dict[str, Callable[[], None]]:
        return {f"process-{n}": partial(self._keep_place, *thread) for n, thread in enumerate(self._threads)}

    def await_ready(self) -> None:
        while not (self._started.done() or self._places.stopping.is_set()):
            with suppress(TimeoutError):
                self._started.exception(0.1)
        if self._started.done():
            self._started.result()

    def start(self, deliveries: list[Delivery]) -> bool:
        for delivery in deliveries:
            with self._lock:
                inbox = self._idle.pop() if self._idle else None
            if inbox:
                inbox.put(delivery)
            else:  # A child has died while its poll was waiting.
                self._endings.end(delivery, None)
        return True

    def interrupt(self, delivery: Delivery) -> None:
        """The thread of its place sees the job's state."""

    def locate(self, delivery: Delivery, text: str) -> TimeoutError:
        return TimeoutError(text)  # The child's stack is known only once it has ended.

    def include_caller(self) -> bool:
        return hasattr(self._own_thread, "is_place")  # A framework runs its receivers there.

    def close(self) -> None:
        """Wait until the children are gone. Idle ones may run their exit handlers."""
        self._closed.set()
        for inbox, _ in self._threads:
            inbox.put(None)
        deadline = monotonic() + EXIT_TIME + 2
        for _, has_ended in self._threads:
            has_ended.wait(max(0, deadline - monotonic()))

    def _keep_place(self, inbox: _Inbox, has_ended: Event) -> None:
        self._own_thread.is_place = True
        pause = 0.0
        try:
            while not (self._closed.is_set() or self._places.stopping.is_set()):
                began, jobs = monotonic(), 0
                if child := self._start_child():
                    try:
                        self._use(child, inbox)
                    finally:
                        self._end(child)
                    jobs = child.jobs
                pause = 0 if jobs else min(max(2 * pause, 1), _LONGEST_PAUSE)
                self._places.stopping.wait(began + pause - monotonic())
        finally:
            has_ended.set()

    def _start_child(self) -> Process | None:
        child = None
        try:
            child = Process(self._command, self._closed.is_set)
            child.greet(self._greeting._replace(logs=log_settings()))
        except Exception as error:
            if child:
                child.kill()
                child.await_logs()
            self._report_failed_start(error)
            return None
        return child

    def _end(self, child: Process) -> None:
        names = child.end()
        child.await_logs()
        if names:
            line = "the end of a process of %s has killed programs that were still running: %s"
            log.warning(line, self._label, ", ".join(sorted(set(names))))

    def _report_failed_start(self, error: Exception) -> None:
        if self._places.stopping.is_set():  # The signal of the stop may have ended the child.
            return
        with self._lock:
            if not self._started.done():
                self._started.set_exception(error)
            if self._started.exception():
                return
            is_hopeless = self._places.are_all_vacant() and monotonic() > self._had_child_at + _GIVE_UP_AFTER
        if self._places.stopping.wait(0.5):  # A signal to all processes may reach the child first.
            return
        log.error("a process for %s cannot start, and the worker keeps trying", self._label, error=error)
        if is_hopeless:
            self._on_no_child(ChildProcessError(f"no process for {self._label} can start: {error}"))

    def _use(self, child: Process, inbox: _Inbox) -> None:
        """Run jobs until the child is spent."""
        with self._lock:
            self._idle.append(inbox)
            self._places.vacate(-1)
            if not (self._started.done() or self._places.has_vacancy()):
                self._started.set_result(None)
        is_spent = False
        while not is_spent:
            delivery = self._await_job(child, inbox)
            failure = self._run(child, delivery) if delivery else None
            # This comes before the answer, whose response may bring the next job.
            with self._lock:
                if is_spent := not delivery or self._is_spent(child):
                    self._places.vacate(1)
                    self._had_child_at = monotonic()
                else:
                    self._idle.append(inbox)
            self._log_replacement(child, delivery)
            if delivery:
                self._endings.end(delivery, failure)

    def _await_job(self, child: Process, inbox: _Inbox) -> Delivery | None:
        """Return None if the child has died meanwhile, or is no longer needed."""
        while not (self._closed.is_set() or child.has_exited()):
            with suppress(Empty):
                if delivery := inbox.get(timeout=_IDLE_INTERVAL):
                    return delivery
        with self._lock:
            if inbox in self._idle:
                self._idle.remove(inbox)
                return None
        return inbox.get() or inbox.get()  # A job is on its way.

    def _run(self, child: Process, delivery: Delivery) -> Failure | None:
        """Return the job's failure. If its handler has not begun, the job is still waiting afterwards."""
        if self._closed.is_set() or child.has_exited() or not delivery.begin():
            return None
        began = monotonic()
        try:
            failure = child.run(delivery, partial(self._decide, delivery))
        except NotBegun:
            delivery.advance("recall")
            return None
        if not failure:
            return None
        _lend_stack_to_limit(delivery, failure)
        if failure.is_death and self._record_death(delivery, failure, monotonic() - began):
            return None
        return failure

    def _decide(self, delivery: Delivery, failure: Failure) -> Fate:
        _lend_stack_to_limit(delivery, failure)
        return self._endings.decide(delivery, failure)

    def _record_death(self, delivery: Delivery, failure: Failure, seconds: float) -> bool:
        """Report whether a framework knows that the job was done before its process died."""
        if not self._framework:
            return False
        error = (delivery.state == "overdue" and delivery.limit_error) or failure.error
        death = Death(error, seconds, has_decided=delivery.promised is not None)
        try:
            return self._framework.record_death(
                delivery.job, death, lambda _: self._decide(delivery, failure)
            )
        except BaseException as trouble:  # The job needs its answer all the same.
            log.error("failed to record the end of job %s of %s", delivery.job.id, self._label, error=trouble)
            return False

    def _is_spent(self, child: Process) -> bool:
        return (
            child.state != "idle"
            or child.jobs == self._recycle_jobs
            or self._has_grown(child)
            or child.has_exited()
        )

    def _has_grown(self, child: Process) -> bool:
        return self._recycle_mb is not None and child.megabytes > self._recycle_mb

    def _log_replacement(self, child: Process, delivery: Delivery | None) -> None:
        if self._has_grown(child):
            log.warning("a process of %s has grown to %d MiB, and is replaced", self._label, child.megabytes)
        elif child.wear:
            log.warning("a process of %s %s, and is replaced", self._label, child.wear)
        elif not (delivery or self._places.stopping.is_set()):
            log.warning("an idle process of %s %s, and is replaced", self._label, child.fate())


def _lend_stack_to_limit(delivery: Delivery, failure: Failure) -> None:
    if delivery.limit_error and failure.error.__traceback__:
        delivery.limit_error.__traceback__ = failure.error.__traceback__


class _Pickler(pickle.Pickler):
    def reducer_override(self, thing: Any) -> Any:
        if isinstance(thing, type | FunctionType) and thing.__module__ in ("__main__", "__mp_main__"):
            name = thing.__qualname__
            raise pickle.PicklingError(
                f"{name} is in the main script, which they never run. Move it to another file, such as "
                "jobs.py, and import it from there"
            )
        return NotImplemented


def _pickled(handler: object) -> bytes:
    try:
        _Pickler(stream := io.BytesIO()).dump(handler)
    except Exception as error:
        raise TypeError(f"processes need a handler that they can import from a module: {error}") from None
    return stream.getvalue()
