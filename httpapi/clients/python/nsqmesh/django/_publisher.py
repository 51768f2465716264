"""Publishes the message of a task, and raises if the mesh has not kept it."""

import logging
import time
from http import HTTPStatus
from typing import Final

from .. import Client, RequestError
from ._policy import LONGEST_DELAY, Policy, policy_of, seconds_of
from ._record import Record
from ._results import Results
from ._topics import Topics

_log: Final = logging.getLogger("nsqmesh")

# The seconds for which a mesh that has not told a policy is not asked again.
_SILENCE: Final = 60

# Until when, by the monotonic clock. Otherwise each task of a transaction would wait for the same outage.
_silent: Final[dict[Client, float]] = {}


class Publisher:
    def __init__(self, mesh: Client, topics: Topics, results: Results | None) -> None:
        self._mesh = mesh
        self._topics = topics
        self._results = results

    def check_delay(self, record: Record) -> None:
        """Raise RequestError for a delay that the policy rules out, while the caller can still roll back."""
        if not (delay := _delay_of(record)):
            return
        topic = self._topics.of_queue(record.queue)
        if delay > LONGEST_DELAY:
            obstacle = "is over 366 days ahead"
        elif not (policy := self._policy_of(topic)):
            return
        elif 0 < seconds_of(limit := policy.get("max-defer")) < delay:
            obstacle = f"is further ahead than max-defer={limit} allows"
        elif 0 < seconds_of(limit := policy.get("message-ttl")) <= delay:
            obstacle = f"is so far ahead that message-ttl={limit} would drop the task first"
        else:
            return
        text = f"INVALID_DEFER: in {topic}, run_after {obstacle}"
        raise RequestError(text, code="INVALID_DEFER", status=HTTPStatus.BAD_REQUEST)

    def send(self, record: Record, message: bytes) -> None:
        """Raises RequestError."""
        if self._results:
            self._results.write(record)  # Afterwards, it could replace what a quick worker has written.
        try:
            self._publish(record, message)
        except RequestError as error:
            # A caller that keeps trying a full queue must not fill the results. In an outage, it would wait.
            is_refusal = error.status and error.status < HTTPStatus.INTERNAL_SERVER_ERROR
            if self._results and is_refusal and not error.unconfirmed:
                self._results.discard(record.id)
            if error.code == "INVALID_DEFER" and _delay_of(record) <= LONGEST_DELAY:
                command = f"nsqmesh policy change '{self._topics.prefix}.*' max-defer=366d"
                error.add_note(f"A later run_after needs a higher limit on a durable topic: {command}")
            raise

    def _publish(self, record: Record, message: bytes) -> None:
        topic = self._topics.of_queue(record.queue)
        published = self._mesh.publish(topic, message, delay=_delay_of(record) or None)
        if not published.duplicates:
            return
        if not (policy := self._policy_of(topic)):
            _log.warning("%s is left out by unique or dedupe in %s", record.describe(), topic)
        elif policy.merges_calls_as_ticks():  # With any other id, the owner joins calls on purpose.
            raise RequestError(
                f"{topic} has left out {record.describe()}, because its schedule has unique=/task."
                ' Give each entry a "name", and set unique=/name',
                status=HTTPStatus.OK,
                unconfirmed=published.resent,  # What it has met may be its own first try.
            )

    def _policy_of(self, topic: str) -> Policy | None:
        if time.monotonic() < _silent.get(self._mesh, 0):
            return None
        try:
            return policy_of(self._mesh, topic)
        except RequestError:
            _silent[self._mesh] = time.monotonic() + _SILENCE
            return None


def _delay_of(record: Record) -> float:
    return max(0, record.run_after - time.time()) if record.run_after else 0
