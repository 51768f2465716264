"""Keeps records in a topic with `replace` and no channel, where each write replaces the one before."""

import logging
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import cache
from http import HTTPStatus
from math import inf
from typing import Final, NamedTuple

from .._client import Client
from .._errors import RequestError
from .._job import Job
from ._batches import Batches
from ._overdue import time_of_vanishing
from ._policy import policy_of
from ._record import Record
from ._reserved import UNUSED_ID, check_rule, is_outage
from ._topics import DJANGO_CHANNEL, Topics

_log: Final = logging.getLogger("nsqmesh")

# A success has an id of its own, so that no late write of another attempt can undo it.
_SUCCESS: Final = ".ok"

# The seconds within which all processes of a Django project follow a change of its policy for results.
_CHOICE_TIME: Final = 10


class _Stored(NamedTuple):
    record: Record
    written_at: float


def own_first(queue: str, queues: Iterable[str]) -> list[str]:
    """Return the queues that may have a task of one queue, which an operator can move."""
    return [queue, *sorted(set(queues) - {queue})]


def is_too_big(error: RequestError) -> bool:
    return error.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE


class Results:
    """Threads may share it. Reads and writes raise RequestError.

    Attributes:
        down_until: The monotonic time before which workers take the results to be out of reach.
    """

    def __init__(self, mesh: Client, topics: Topics) -> None:
        self._mesh = mesh
        self._topics = topics
        self._batches = Batches(mesh)
        self._topic = ""
        self._chosen_until = 0.0
        self.down_until = 0.0

    def topic(self, *, is_brief: bool = False) -> str:
        """Return where results are kept. With `is_brief`, each node gets at most one try."""
        if time.monotonic() > self._chosen_until:
            self._chosen_until = time.monotonic() + _CHOICE_TIME if self._topic else 0
            try:
                self._topic = self._choose(is_brief or bool(self._topic))
            except RequestError:
                if not self._topic:
                    raise
            may_change = self._topics.channel == DJANGO_CHANNEL
            self._chosen_until = time.monotonic() + _CHOICE_TIME if may_change else inf
        return self._topic

    def check(self) -> None:
        """Raise unless a worker may read and write results. An outage must not keep it from other tasks."""
        try:
            self._mesh._find_briefly(topic := self.topic(is_brief=True), UNUSED_ID)
            self._mesh.cancel(topic, UNUSED_ID)  # It needs the right to publish.
        except RequestError as error:
            if not is_outage(error):
                raise

    def find_working_node(self) -> None:
        """Fail over now, since the wait for a silent node would count towards the first task's time limit."""
        with suppress(RequestError):
            self._mesh._find_briefly(self.topic(is_brief=True), UNUSED_ID)

    def write(self, record: Record, *, may_join: bool = False) -> None:
        """With `may_join`, the record may wait a moment to share a request with those of other threads."""
        publish = self._batches.publish if may_join else self._mesh.publish
        if record.status == "SUCCESSFUL":
            try:
                self._publish(publish, record, record.id + _SUCCESS)
                return
            except RequestError as error:
                # A full topic refuses new ids, but lets the success replace the record of its start.
                if error.status != HTTPStatus.TOO_MANY_REQUESTS:
                    raise
        self._publish(publish, record, record.id)

    def write_first(self, records: list[Record]) -> None:
        """Write the records of a batch that is yet to be published."""
        try:
            self._mesh.publish_many(self.topic(), [record.encode(record.id) for record in records])
        except RequestError as error:
            if not is_too_big(error):
                raise
            # A record is larger than its message, which may still fit.
            self._mesh.publish_many(self.topic(), [one.shortened().encode(one.id) for one in records])

    def discard(self, id: str) -> None:
        """Free the id of a task that was never published. If that fails, it expires."""
        with suppress(RequestError):
            self._mesh.cancel(self.topic(), id)

    def note_cancel(self, id: str, unpublished: Record | None = None) -> None:
        """End the result of a task that will never run. The cancel holds even if this fails."""
        try:
            if (record := unpublished or self.read(id)) and record.status != "SUCCESSFUL":
                record.add_cancellation()
                record.status, record.finished_at = "FAILED", time.time()
                self.write(record)
        except RequestError as error:
            _log.error("the cancel of task %s is not stored: %s", id, error)

    def read(self, id: str) -> Record | None:
        """Return what was last written, or a success if there ever was one. A joined call has the other's."""
        return stored.record if (stored := self._read_joined(id)) else None

    def read_before_attempt(self, id: str) -> Record | None:
        """Is like `read`, but soon gives up, and needs only one request for a new call."""
        topic, find = self.topic(is_brief=True), self._mesh._find_briefly
        latest = _stored_in(find(topic, id), id)
        if latest and latest.record.status == "READY" and not latest.record.attempts:
            return latest.record  # Each attempt replaces this before it runs, so none has succeeded.
        stored = _stored_in(find(topic, id + _SUCCESS), id) or latest or self._read_earlier(id)
        return stored.record if stored else None

    def read_outcome(self, id: str, queues: Iterable[str]) -> Record | None:
        """Is like `read`, but knows that a task has failed although no worker could write that."""
        if not (stored := self._read_joined(id)):
            return None
        record, written_at = stored
        if record.finished_at:
            return record
        if ended_at := self._time_of_death(record):
            fail = Record.fail_as_dead_letter
        elif ended_at := time_of_vanishing(
            self._mesh, [*map(self._topics.of_queue, own_first(record.queue, queues))], record, written_at
        ):
            fail = Record.fail_as_vanished
        else:
            return record
        if (other := self._read_earlier(record.id)) and other.record.finished_at:
            return other.record  # Its worker had not yet seen the project's new policy.
        latest = self.read(id)  # A worker may have written its outcome just before its task went.
        if latest and latest == record:
            fail(latest, ended_at)
        return latest

    def _choose(self, is_brief: bool) -> str:
        topics = self._topics
        if topics.channel == DJANGO_CHANNEL:
            try:
                policy = policy_of(self._mesh, topics.own_results, retry_for=0 if is_brief else None)
                if policy.get("replace") == "/id":
                    return topics.own_results
            except RequestError as error:
                if error.status != HTTPStatus.FORBIDDEN:
                    raise
        if self._topic != topics.results:
            check_rule(self._mesh, topics.results, is_brief=is_brief)
        return topics.results

    def _read_joined(self, id: str) -> _Stored | None:
        stored = self._read(id)
        return self._read(stored.record.joined) if stored and stored.record.joined else stored

    def _read(self, id: str) -> _Stored | None:
        topic, find = self.topic(), self._mesh.find
        return _stored_in(find(topic, id + _SUCCESS) or find(topic, id), id) or self._read_earlier(id)

    def _read_earlier(self, id: str) -> _Stored | None:
        """Find a result from before a project has set a policy of its own."""
        topic, find = self._topics.results, self._mesh._find_briefly
        if topic != self._topic:
            with suppress(RequestError):  # Its nodes and tokens need not know that topic.
                return _stored_in(find(topic, id + _SUCCESS) or find(topic, id), id)
        return None

    def _publish(self, publish: Callable[[str, bytes], object], record: Record, key: str) -> None:
        try:
            publish(self.topic(), record.encode(key))
        except RequestError as error:
            if not is_too_big(error):
                raise
            publish(self.topic(), record.shortened().encode(key))

    def _time_of_death(self, record: Record) -> float | None:
        """A project that has its own topic for results may also have ids on its dead letters."""
        if self._topic != self._topics.own_results:
            return None
        try:
            letter = self._find_letter(record.id)
        except RequestError as error:
            if error.status != HTTPStatus.FORBIDDEN:
                raise
            if self._can_read_letters():  # So there is a letter, and the token lacks only its queue.
                return record.last_attempted_at or record.enqueued_at
            _warn_of_hidden_letters(self._topics.own_dead)
            return None
        # Another channel of the dead-letter topic may still have a letter that was sent back.
        if letter and letter.timestamp.timestamp() >= (record.published_at or 0):
            return letter.timestamp.timestamp()
        return None

    def _can_read_letters(self) -> bool:
        try:
            self._find_letter(UNUSED_ID)
        except RequestError as error:
            if error.status != HTTPStatus.FORBIDDEN:
                raise
            return False
        return True

    def _find_letter(self, id: str) -> Job | None:
        try:
            return self._mesh.find(self._topics.own_dead, id)
        except RequestError as error:
            # The first letter creates the topic, despite auto-create=false.
            if error.code not in ("TOPIC_NOT_FOUND", "NO_REPLACE"):
                raise
            return None


def _stored_in(job: Job | None, id: str) -> _Stored | None:
    try:
        return _Stored(Record.decode(job.body, id), job.timestamp.timestamp()) if job else None
    except Exception:
        _log.warning("the message with the id %s among the results is no task's result", id)
        return None


@cache  # Pages poll, and one warning is enough.
def _warn_of_hidden_letters(topic: str) -> None:
    _log.warning(
        "the crash of a task shows only after its time limit, as the token lacks --consume=%s", topic
    )
