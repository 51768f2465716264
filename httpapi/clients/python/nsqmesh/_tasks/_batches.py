"""Joins the records that the attempts of a busy worker write at the same time."""

import os
from copy import copy
from http import HTTPStatus
from threading import Lock
from typing import Final

from .._client import Client
from .._errors import RequestError

# A batch takes no more than this, which is far below the size that a node takes.
_FULL_BYTES: Final = 256 * 1024

# A batch waits for the request ahead of it for at most these seconds, as that may hang.
_PATIENCE: Final = 0.05

# One record may be too big, or have a new id in a full topic.
_REFUSALS_OF_ONE: Final = (HTTPStatus.REQUEST_ENTITY_TOO_LARGE, HTTPStatus.TOO_MANY_REQUESTS)


class _Batch:
    """Its first writer sends it, and holds `unsettled` until `is_stored` and `error` are final."""

    is_stored = False
    error: RequestError | None = None

    def __init__(self, topic: str, body: bytes) -> None:
        self.topic, self.bodies, self.size = topic, [body], len(body)
        self.unsettled = Lock()

    def take(self, topic: str, body: bytes) -> bool:
        if fits := topic == self.topic and self.size + len(body) <= _FULL_BYTES:
            self.bodies.append(body)
            self.size += len(body)
        return fits


class Batches:
    """The writes that gather during one request share the next. None is refused because of another."""

    def __init__(self, mesh: Client) -> None:
        self._mesh = mesh
        self._reset()

    def _reset(self) -> None:
        self._lock = Lock()  # It guards `_open`, and the bodies of that batch.
        self._open: _Batch | None = None
        self._turn = Lock()
        self._pid = os.getpid()

    def publish(self, topic: str, body: bytes) -> None:
        """The topic must have `replace`, since a refused batch may be partly stored. Raises RequestError."""
        if self._pid != os.getpid():  # A forked child lacks the threads that hold the locks.
            self._reset()
        own = _Batch(topic, body)
        with own.unsettled:
            with self._lock:
                batch = self._open if self._open and self._open.take(topic, body) else own
                self._open = batch
            if batch is own:
                self._send(own)
        with batch.unsettled:
            pass
        if batch.error and (len(batch.bodies) == 1 or batch.error.status not in _REFUSALS_OF_ONE):
            raise copy(batch.error)  # Each thread adds its frames to the traceback.
        if not batch.is_stored:
            self._mesh.publish(topic, body)

    def _send(self, batch: _Batch) -> None:
        turn, has_turn = self._turn, False
        try:
            try:
                has_turn = turn.acquire(timeout=_PATIENCE)
            finally:
                with self._lock:
                    if self._open is batch:
                        self._open = None
            if len(batch.bodies) == 1:
                self._mesh.publish(batch.topic, batch.bodies[0])
            else:
                self._mesh.publish_many(batch.topic, batch.bodies)
            batch.is_stored = True
        except RequestError as error:
            batch.error = error
        finally:
            if has_turn:
                turn.release()
