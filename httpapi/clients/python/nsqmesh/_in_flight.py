"""Keeps a worker's jobs alive from their arrival until the mesh has their answers."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from queue import SimpleQueue
from threading import Condition
from time import monotonic
from typing import Final, Protocol, TypeAlias

from . import _log as log
from ._answer import FINISH, MAX_BATCH, TOUCH, Answer
from ._connection import Cancellation
from ._delivery import Delivery
from ._errors import RequestError
from ._job import job_of
from ._request import Query, Response
from ._transport import Transport, backoff

# After these statuses, repeating the same answer is of no use.
_REFUSALS: Final = (400, 401, 403, 413, 414)

_CAUSES: Final = {
    "ended": "an operator or a failover has taken it back",
    "node_restarted": "its node has restarted",
    "node_gone": "its node is gone",
}

_TOO_LONG: Final = "it has run for longer than the node's --max-msg-timeout"
_TOO_LONG_ADVICE: Final = (
    "A handler that still runs keeps its place, and can read job.lost. If it hangs, give the worker a "
    "time_limit below that option. If it needs so much time, raise the option"
)

# None ends the thread that reads an outbox.
_Outbox: TypeAlias = SimpleQueue[tuple[Delivery, Answer] | None]


class Owner(Protocol):
    """The worker whose jobs are in flight."""

    def query_for_next(self, places: int) -> Query | None:
        """Return the arguments by which a finish asks for jobs to take its places, or None if it must not."""

    def start_handlers(self, deliveries: list[Delivery]) -> None:
        """Run the jobs that a finish has brought. It does not block."""

    def locate(self, delivery: Delivery, text: str) -> TimeoutError:
        """Return an error whose traceback shows where a job's handler is."""


class InFlight:
    """Holds the unanswered jobs of one worker, touches them, and sends their answers."""

    def __init__(self, transport: Transport, label: str, msg_timeout: float, owner: Owner) -> None:
        self._transport = transport
        self._owner = owner
        self._label = label
        self._msg_timeout = msg_timeout
        self._touch_interval = msg_timeout / 4
        self._closed = Cancellation()
        # Each failure takes a request of its own, so finishes do not wait in the same line.
        self._finishes: _Outbox = SimpleQueue()
        self._other_answers: _Outbox = SimpleQueue()
        # `changed` guards `_deliveries`, and is notified when some leave.
        self.changed = Condition()
        self._deliveries: set[Delivery] = set()

    def __len__(self) -> int:
        return len(self._deliveries)

    def loops(self) -> dict[str, Callable[[], None]]:
        """Return the loops that each need a thread until `close`, by name."""
        return {
            "touch": self._keep_touching,
            "finish": partial(self._keep_answering, self._finishes),
            "answer": partial(self._keep_answering, self._other_answers),
        }

    def add(self, response: Response) -> list[Delivery]:
        """Take the messages of a poll."""
        deliveries = _deliveries_in(response)
        with self.changed:
            self._deliveries.update(deliveries)
        return deliveries

    def deliveries(self) -> list[Delivery]:
        with self.changed:
            return list(self._deliveries)

    def answer(self, delivery: Delivery, answer: Answer) -> None:
        """Queue a job's answer. It never blocks."""
        delivery.is_answered = True
        (self._finishes if answer is FINISH else self._other_answers).put((delivery, answer))

    def finish_now(self, delivery: Delivery) -> None:
        """Finish a job on the caller's thread, which waits for the response."""
        delivery.is_answered = True
        self._send_answer(FINISH, [delivery])

    def abandon(self, delivery: Delivery) -> None:
        """Stop touching a job, so that it times out as after a crash."""
        self._replace([delivery], [])

    def await_close(self, timeout: float) -> bool:
        return self._closed.wait(timeout)

    def await_empty(self, timeout: float) -> bool:
        with self.changed:
            return self.changed.wait_for(lambda: not self._deliveries, timeout)

    def close(self) -> None:
        """End the loops. The remaining jobs time out at their nodes."""
        self._closed.set()
        self._finishes.put(None)
        self._other_answers.put(None)

    def _replace(self, ended: list[Delivery], arrived: list[Delivery]) -> None:
        """Do both in one step, so that neither a poll nor a stop takes the places for free."""
        with self.changed:
            self._deliveries.difference_update(ended)
            self._deliveries.update(arrived)
            if len(arrived) < len(ended):
                self.changed.notify_all()

    def _keep_touching(self) -> None:
        began = monotonic()
        while not self._closed.wait(began + self._touch_interval - monotonic()):
            began = monotonic()
            for batch in _batches(self.deliveries()):
                self._touch(batch)

    def _touch(self, batch: list[Delivery]) -> None:
        request = TOUCH.request([delivery.receipt for delivery in batch])
        request.timeout = min(self._transport.timeout, self._touch_interval)  # Leave time for another node.
        request.retry_for = self._touch_interval  # Behind a load balancer, the same address may work again.
        request.cancellation = self._closed
        began = monotonic()
        try:
            stale = _stale_receipts(self._transport.send(request))
        except Exception as error:
            log.warning("failed to touch the jobs of %s: %s", self._label, error)
            return
        for delivery in batch:
            if delivery.receipt not in stale:
                delivery.touched_at = began
            elif not delivery.is_answered:  # Its own answer may have overtaken the touch.
                self._report_loss(delivery, stale[delivery.receipt])

    def _keep_answering(self, outbox: _Outbox) -> None:
        """Send together the answers that have gathered during the previous request."""
        while not self._closed.is_set():
            gathered = [outbox.get(), *(outbox.get() for _ in range(outbox.qsize()))]
            groups: dict[Answer, list[Delivery]] = {}
            for delivery, answer in filter(None, gathered):
                groups.setdefault(answer, []).append(delivery)
            for answer, deliveries in groups.items():
                for batch in _batches(deliveries):
                    self._send_answer(answer, batch)

    def _send_answer(self, answer: Answer, batch: list[Delivery]) -> None:
        """Answer some jobs, and free their places or give them to the jobs that the response has."""
        arrived = []
        try:
            response = self._send_while_alive(answer, batch)
            arrived = _deliveries_in(response)
            if stale := _stale_receipts(response):
                for delivery in batch:
                    cause = stale.get(delivery.receipt)
                    if cause and not (cause == "ended" and response.resent):  # An earlier try has ended it.
                        self._report_loss(delivery, cause)
        except BaseException as error:  # A handler may have left a timeout behind on this thread.
            for delivery in batch:
                self._report_loss(delivery, str(error))
        self._replace(batch, arrived)
        if arrived:
            self._owner.start_handlers(arrived)

    def _send_while_alive(self, answer: Answer, batch: list[Delivery]) -> Response:
        """Repeat an answer for as long as its jobs may not have timed out."""
        receipts = [delivery.receipt for delivery in batch]
        pauses, unconfirmed = backoff(), False
        for_next = self._owner.query_for_next(len(batch)) if answer is FINISH else None
        while True:
            try:
                response = self._transport.send(answer.request(receipts, for_next))
            except RequestError as error:
                for_next = None  # A stop may begin meanwhile, so a repeat only finishes.
                unconfirmed |= error.unconfirmed
                if answer.trace:  # A proxy may refuse so large a body.
                    answer = replace(answer, trace=b"")
                    continue
                expired = monotonic() > max(delivery.touched_at for delivery in batch) + self._msg_timeout
                if error.status in _REFUSALS or expired or self._closed.wait(next(pauses)):
                    raise
            else:
                response.resent |= unconfirmed
                return response

    def _report_loss(self, delivery: Delivery, cause: str) -> None:
        if not delivery.lose():
            return
        lost, names = "lost job %s of %s, so it may run again: %s", (delivery.job.id, self._label)
        if cause != "timed_out":
            log.warning(lost, *names, _CAUSES.get(cause, cause))
        elif delivery.received_at < monotonic() - self._msg_timeout < delivery.touched_at:
            where = None if delivery.is_answered else self._owner.locate(delivery, _TOO_LONG)
            log.error(lost, *names, f"{_TOO_LONG}. {_TOO_LONG_ADVICE}", error=where)
        else:
            reason = "its touches were late, because this process was blocked or reached no node"
            log.warning(lost, *names, f"{reason}; raise msg_timeout, which is {self._msg_timeout:g} s")


def _batches(deliveries: list[Delivery]) -> Iterator[list[Delivery]]:
    return (deliveries[start : start + MAX_BATCH] for start in range(0, len(deliveries), MAX_BATCH))


def _deliveries_in(response: Response) -> list[Delivery]:
    now, max_attempts = monotonic(), response.document.get("max_attempts", 0)
    messages = response.document.get("messages", ())
    return [Delivery(job_of(message, max_attempts), message["receipt"], now) for message in messages]


def _stale_receipts(response: Response) -> dict[str, str]:
    return {stale["receipt"]: stale["cause"] for stale in response.document["stale"]}
