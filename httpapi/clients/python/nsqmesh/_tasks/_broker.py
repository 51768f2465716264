"""Publishes and cancels the calls of one application."""

import inspect
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import Final

from .. import _queues
from .._client import Client
from .._errors import Reject, RequestError
from .._job import Job
from .._publishing import CancelResult, Published
from ._call import current_call
from ._message import ID_FIELD, Message, message_of, name_of
from ._record import Record
from ._reserved import check_rule, is_outage
from ._results import Results
from ._topics import CHANNEL, DJANGO_CHANNEL, Topics, is_unique

# A call whose outcome is stored keeps its name until its job is answered. The next one waits these seconds.
_JOIN_TIME: Final = 5
_JOIN_PAUSE: Final = 0.05


def delay_of(record: Record) -> float:
    return max(0, record.run_after - time.time()) if record.run_after else 0


class Broker:
    """Threads may share it. Its requests raise RequestError."""

    def __init__(self, mesh: Client, topics: Topics) -> None:
        self.mesh = mesh
        self.topics = topics
        self.results = Results(mesh, topics)
        self._checked: set[str] = set()  # The unique queues whose rule the nodes know.

    def message_for(self, record: Record, signature: inspect.Signature | None, has_result: bool) -> Message:
        """Raises ValueError if the call would join the running one, and so never run."""
        message = Message(record, has_result)
        if is_unique(topic := self.topics.of_queue(record.queue)):
            args, kwargs = record.args or [], record.kwargs or {}
            with suppress(TypeError):  # However an argument is passed, the call is the same.
                if signature:
                    bound = signature.bind(*args, **kwargs)
                    args, kwargs = list(bound.args), bound.kwargs
            message.name = name_of(record.task, args, kwargs)
            if (call := current_call()) and call._place == (topic, message.name):
                raise ValueError(
                    f"{record.task} would join its own running call in {topic}; raise Postpone instead"
                )
        return message

    def send(self, message: Message, body: bytes, *, has_given_id: bool = False) -> str:
        """Return the id of the call that will run: this one, or the unfinished one that it has joined.

        If somebody already has this call's id, its result then leads to the other's.
        """
        record = message.record
        topic = self.topics.of_queue(record.queue)
        if message.name and topic not in self._checked:
            check_rule(self.mesh, topic)
            self._checked.add(topic)
        if message.has_result:
            self.results.write(record)  # Afterwards, it could replace what a quick worker has written.
        try:
            id = self._publish(topic, message, body)
        except RequestError as error:
            self._forget([message], error)
            raise
        if message.has_result and id != record.id:
            if has_given_id:
                record.joined = id
                self.results.write(record)
            else:
                self.results.discard(record.id)
        return id

    def send_many(self, messages: Sequence[Message]) -> list[str]:
        """Send calls of one task without a delay, and return what `send` does for each."""
        bodies = [message.encode() for message in messages]
        if not messages or messages[0].name:  # The answer to a batch does not say which calls were joined.
            return list(map(self.send, messages, bodies))
        records = [message.record for message in messages]
        if messages[0].has_result:
            self.results.write_first(records)
        try:
            self.mesh.publish_many(self.topics.of_queue(records[0].queue), bodies)
        except RequestError as error:
            self._forget(messages, error)
            raise
        return [record.id for record in records]

    def cancel(self, id: str, queues: Iterable[str], *, has_result: bool) -> CancelResult:
        doubt = None
        for queue in queues:
            try:
                outcome = self.mesh.cancel(self.topics.of_queue(queue), id, field=ID_FIELD, interrupt=True)
            except RequestError as error:
                if error.code != "TOPIC_NOT_FOUND":
                    doubt = doubt or error  # Another queue may have the task.
                continue
            if outcome == "cancelled" and has_result:  # A running task is left to its worker.
                self.results.note_cancel(id)
            if outcome != "unknown":
                return outcome
        if doubt:
            raise doubt
        return "unknown"

    def refuse_second_channel(self, queue: str) -> None:
        """Raise ValueError if a worker would make each call run twice: in Django, and outside it."""
        topic, own = self.topics.of_queue(queue), self.topics.channel
        other = CHANNEL if own == DJANGO_CHANNEL else DJANGO_CHANNEL
        with suppress(RequestError):  # A worker must start while a node is down.
            if self._may_have_channel(topic, other) and not self._may_have_channel(topic, own):
                raise ValueError(
                    f"{topic} has the channel {other}, so with the channel {own} each call would run twice."
                    ' To share queues with Django, give all Tasks channel="django". Or use another prefix.'
                )

    def _may_have_channel(self, topic: str, channel: str) -> bool:
        request = _queues.counts_request(topic, channel)
        request.retry_for = 0
        try:
            self.mesh._session.transport.send(request)
        except RequestError as error:
            if error.code != "CHANNEL_NOT_FOUND":
                raise
            return False
        return True

    def _publish(self, topic: str, message: Message, body: bytes) -> str:
        record, deadline = message.record, time.monotonic() + _JOIN_TIME
        while (published := self.mesh.publish(topic, body, delay=delay_of(record) or None)).duplicates:
            if not message.name:
                self._note_left_out(topic, record, published)
                break
            if (other := self.mesh.find(topic, message.name)) and (id := self._id_to_join(other, message)):
                return id
            if time.monotonic() > deadline:
                text = f"{topic} leaves out {record.describe()}, although no such call is unfinished"
                raise RequestError(text, status=HTTPStatus.CONFLICT, unconfirmed=published.resent)
            time.sleep(_JOIN_PAUSE)
        return record.id

    def _id_to_join(self, other: Job, message: Message) -> str | None:
        """Return None if the other call has its outcome, which its caller may have seen before this call."""
        try:
            id = message_of(other, message.record.queue).record.id
        except Reject:
            return None
        if id == message.record.id or not message.has_result:
            return id
        if not ((known := self.results.read(id)) and known.finished_at):
            return id
        is_sent_back = known.status == "FAILED" and (known.published_at or 0) < other.timestamp.timestamp()
        return id if is_sent_back else None

    def _note_left_out(self, topic: str, record: Record, published: Published) -> None:
        """A queue's owner may join calls by a policy, on purpose."""

    def _forget(self, messages: Sequence[Message], error: RequestError) -> None:
        """A caller that keeps trying a full queue must not fill the results. In an outage, it would wait."""
        if not (is_outage(error) or error.unconfirmed):
            for message in messages:
                if message.has_result:
                    self.results.discard(message.record.id)
