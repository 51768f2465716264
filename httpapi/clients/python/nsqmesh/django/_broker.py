"""A broker that also knows which policies would lose a project's task."""

import logging
import time
from http import HTTPStatus
from typing import Final

from .. import Published, RequestError
from .._tasks._broker import Broker, delay_of
from .._tasks._message import Message
from .._tasks._policy import LONGEST_DELAY, Policy, policy_of, seconds_of
from .._tasks._record import Record

_log: Final = logging.getLogger("nsqmesh")

# The seconds for which a mesh that has not told a policy is not asked again.
_SILENCE: Final = 60


class DjangoBroker(Broker):
    # By the monotonic clock. Otherwise each task of a transaction would wait for the same outage.
    _silent_until = 0.0

    def check_delay(self, record: Record) -> None:
        """Raise RequestError for a delay that the policy rules out, while the caller can still roll back."""
        if not (delay := delay_of(record)):
            return
        topic = self.topics.of_queue(record.queue)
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

    def _publish(self, topic: str, message: Message, body: bytes) -> str:
        try:
            return super()._publish(topic, message, body)
        except RequestError as error:
            if error.code == "INVALID_DEFER" and delay_of(message.record) <= LONGEST_DELAY:
                command = f"nsqmesh policy change '{self.topics.prefix}.*' max-defer=366d"
                error.add_note(f"A later run_after needs a higher limit on a durable topic: {command}")
            raise

    def _note_left_out(self, topic: str, record: Record, published: Published) -> None:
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
        if time.monotonic() < self._silent_until:
            return None
        try:
            return policy_of(self.mesh, topic)
        except RequestError:
            self._silent_until = time.monotonic() + _SILENCE
            return None
