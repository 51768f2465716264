"""Interrupts the jobs that outlast a worker's `time_limit`, and answers for handlers that ignore that."""

from asyncio import Task
from collections.abc import Callable
from functools import partial
from threading import Event
from time import monotonic
from typing import Any, Final

from . import _log as log
from ._answer import GIVE_BACK, answer_to
from ._delivery import Delivery
from ._handlers import Handlers, delivery_of
from ._in_flight import InFlight

# The seconds for which an overdue handler may still run.
_GRACE: Final = 5


class TimeLimit:
    """Watches the jobs of one worker, on a thread that neither a handler nor its event loop can block.

    It goes on during a stop, or frequent deploys would keep a job that hangs alive forever.
    While all handlers are stuck, it keeps calling `on_all_stuck` with an error that says so.
    """

    def __init__(
        self,
        limit: float,
        label: str,
        concurrency: int,
        in_flight: InFlight,
        handlers: Handlers,
        on_all_stuck: Callable[[TimeoutError], None],
    ) -> None:
        self._limit = limit
        self._label = label
        self._concurrency = concurrency
        self._in_flight = in_flight
        self._handlers = handlers
        self._on_all_stuck = on_all_stuck
        self._tick = min(max(limit / 10, 0.01), 0.5)
        # Is clear while a question to the event loop is open.
        self._loop_has_answered = Event()
        self._loop_has_answered.set()
        # While it is, the task that has the loop, and for how many seconds that one has had it.
        self._holder: Task[Any] | None = None
        self._blocked_for = 0.0
        # `in_flight.changed` guards these two.
        self._stuck: set[Delivery] = set()
        self._is_loop_stuck = False

    def stuck_places(self) -> int:
        """Return how many of the worker's places stuck handlers take. A blocked event loop takes all."""
        return self._concurrency if self._is_loop_stuck else len(self._stuck)

    def release(self, delivery: Delivery) -> None:
        """Free the place of a stuck handler that has ended."""
        with self._in_flight.changed:
            self._stuck.discard(delivery)
            self._in_flight.changed.notify_all()
        log.warning("the handler of job %s of %s has ended after all", delivery.job.id, self._label)

    def keep_watching(self) -> None:
        were_all_stuck = False
        while not self._in_flight.await_close(self._tick):
            self._watch(self._in_flight.deliveries())
            if are_all_stuck := self.stuck_places() >= self._concurrency:
                message = f"the handlers of {self._label} are stuck, so it runs no job until one returns"
                if not were_all_stuck:  # This comes first, because the process may end soon afterwards.
                    log.aside(partial(log.error, "%s", message))
                self._on_all_stuck(TimeoutError(message))
            were_all_stuck = are_all_stuck

    def _watch(self, deliveries: list[Delivery]) -> None:
        on_loop = [delivery for delivery in deliveries if delivery.is_on_loop]
        self._ask_loop(is_loop_needed=bool(on_loop))
        blocker = delivery_of(self._holder)
        for delivery in deliveries:
            if self._blocked_for and delivery.is_on_loop and delivery is not blocker:
                delivery.held_up += self._tick
            elif delivery.state == "running" and _has_outlasted(delivery, self._limit):
                self._interrupt(delivery)
            elif delivery.state == "overdue" and _has_outlasted(delivery, _GRACE):
                self._fail(delivery)

        patience = _GRACE if blocker and blocker.state == "stuck" else self._limit + _GRACE
        if (self._blocked_for > patience) != self._is_loop_stuck:
            with self._in_flight.changed:
                self._is_loop_stuck = not self._is_loop_stuck
                self._in_flight.changed.notify_all()
        if self._is_loop_stuck:
            for delivery in on_loop:
                if delivery is not blocker:
                    self._take_from_loop(delivery, is_blocker_known=blocker is not None)

    def _ask_loop(self, *, is_loop_needed: bool) -> None:
        if not self._loop_has_answered.is_set() and not self._handlers.has_closed_loop():
            # A loop that goes from one blocking task to the next is slow, but not stuck.
            # Counting ticks leaves out the time in which the whole process was suspended.
            holder = self._handlers.running_task()
            self._blocked_for = self._tick + (self._blocked_for if holder is self._holder else 0)
            self._holder = holder
            return
        self._holder, self._blocked_for = None, 0
        if is_loop_needed:
            self._loop_has_answered.clear()
            self._handlers.call_on_loop(self._loop_has_answered.set)

    def _error_for(self, delivery: Delivery) -> TimeoutError:
        return self._handlers.locate(delivery, f"the job ran longer than its time limit of {self._limit:g} s")

    def _interrupt(self, delivery: Delivery) -> None:
        delivery.limit_error = self._error_for(delivery)  # The handler may end at any moment after the event.
        if delivery.advance("limit"):
            self._handlers.interrupt(delivery)

    def _fail(self, delivery: Delivery) -> None:
        error = self._error_for(delivery)
        if self._give_up(delivery):
            self._in_flight.answer(delivery, answer_to(error))
            text = "job %s of %s fails, and its handler is stuck"
            log.aside(partial(log.error, text, delivery.job.id, self._label, error=error))

    def _take_from_loop(self, delivery: Delivery, *, is_blocker_known: bool) -> None:
        if not self._give_up(delivery):
            return
        self._handlers.interrupt(delivery)  # It takes effect if the loop ever goes on.
        names = delivery.job.id, self._label
        if is_blocker_known or not delivery.task:
            self._in_flight.answer(delivery, GIVE_BACK)
            log.aside(
                partial(log.warning, "job %s of %s goes back, as other code blocks the event loop", *names)
            )
        else:  # A task of this job may be to blame. The mesh finds such a job as it finds one that crashes.
            self._in_flight.abandon(delivery)
            log.aside(partial(log.error, "job %s of %s will time out, as the event loop is blocked", *names))

    def _give_up(self, delivery: Delivery) -> bool:
        """Take a job from its handler, which keeps its place. Report whether the caller must answer it."""
        with self._in_flight.changed:
            before = delivery.advance("give up")
            if before and before != "waiting":
                self._stuck.add(delivery)
        if before:
            delivery.job.lost = True
        return before is not None


def _has_outlasted(delivery: Delivery, allowed: float) -> bool:
    """A job is not to blame for a blocked loop. But that may only double its time, or it might never end."""
    return monotonic() > delivery.since + allowed + min(delivery.held_up, allowed)
