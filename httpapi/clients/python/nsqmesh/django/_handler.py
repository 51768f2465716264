"""The handler that a worker gets for each queue."""

from django import db

from .. import Job
from .._framework import Decide, Framework
from ._attempt import Attempt
from ._backend import Backend
from ._message import record_of


class Handler(Framework):
    def __init__(self, backend: Backend, queue: str) -> None:
        self._backend = backend
        self._queue = queue

    def __call__(self, job: Job, decide: Decide) -> None:
        """Treat a job as Django treats a request, which gets no stale connection and leaves none open."""
        db.close_old_connections()
        try:
            Attempt(self._backend, self._queue, job, decide).run()
        finally:
            db.reset_queries()
            db.close_old_connections()

    def describe(self, job: Job) -> str:
        record = record_of(job, self._queue)
        return f"task {record.task!r:.200} with the id {record.id}"
