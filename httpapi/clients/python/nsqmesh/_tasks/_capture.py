"""Stands in for the mesh in a test. All else runs as in production, from the JSON on."""

import json
from collections.abc import Iterable
from math import inf
from threading import Lock

from .._client import Client
from .._job import Job
from .._publishing import CancelResult, Published
from .._values import Duration, JobId, encode
from ._broker import Broker
from ._call import Call
from ._message import message_of
from ._topics import CHANNEL, Topics


class Captured(Client):
    """Has the methods that tasks need, and never connects.

    Attributes:
        calls: The list that the test gets, and may change.
    """

    def __init__(self, prefix: str) -> None:
        self.calls: list[Call] = []
        self.broker = Broker(self, Topics(prefix, CHANNEL))
        self._lock = Lock()  # It guards the fields below.
        self._bodies: dict[str, bytes] = {}  # By the id of their calls.
        self._unfinished: dict[str, Call] = {}
        self._names: dict[tuple[str, str | None], str] = {}  # The ids in unique queues.
        self._records: dict[JobId, bytes] = {}

    def job_of(self, call: Call, attempt: int) -> Job:
        if call.id not in self._bodies:
            raise LookupError(f"{call!r} is cancelled, or is not of this capture")
        return Job(self._bodies[call.id], attempt)

    def finish(self, id: str) -> Call | None:
        with self._lock:
            if call := self._unfinished.pop(id, None):
                self._names.pop(call._place, None)
            return call

    def publish(self, topic: str, body: object, *, delay: Duration | None = None) -> Published:
        topics, data = self.broker.topics, encode(body)
        with self._lock:
            if topic == topics.results:
                self._records[json.loads(data)["id"]] = data
                return Published()
            message = message_of(Job(data), topic.removeprefix(topics.of_queue("")))
            call = Call(message, topic)
            if message.name and self._names.setdefault(call._place, call.id) != call.id:
                return Published(duplicates=1)
            self._bodies[call.id], self._unfinished[call.id] = data, call
            self.calls.append(call)
        return Published()

    def publish_many(self, topic: str, bodies: Iterable[object]) -> Published:
        for body in bodies:
            self.publish(topic, body)
        return Published()

    def find(self, topic: str, id: JobId) -> Job | None:
        with self._lock:
            if topic == self.broker.topics.results:
                body = self._records.get(id)
            else:
                body = self._bodies.get(self._names.get((topic, str(id)), ""))
        return Job(body) if body else None

    def cancel(
        self, topic: str, id: JobId, *, field: str | None = None, interrupt: bool = False
    ) -> CancelResult:
        if topic == self.broker.topics.results:
            return "cancelled" if self._records.pop(id, None) else "unknown"
        if not (call := self.finish(str(id))):
            return "unknown"
        with self._lock:
            del self._bodies[call.id]
            self.calls[:] = [other for other in self.calls if other is not call]
        return "cancelled"

    def _find_briefly(self, topic: str, id: JobId) -> Job | None:
        return self.find(topic, id)

    def _longest_publish(self) -> float:
        return inf  # No result is ever overdue.
