"""The handler that a worker gets for each queue."""

from collections.abc import Callable

from django import db
from django.urls import set_urlconf
from django.utils import timezone, translation

from .. import Job
from .._framework import Decide, Framework
from ._attempt import Attempt, name_of
from ._backend import Backend
from ._message import record_of


class Handler(Framework):
    """`report` gets a line about each task's outcome."""

    def __init__(self, backend: Backend, queue: str, report: Callable[[str], object] | None) -> None:
        self._report = report
        self._backend = backend
        self._queue = queue

    def __call__(self, job: Job, decide: Decide) -> None:
        """Treat a job as Django treats a request, which gets no stale connection and leaves none open."""
        db.close_old_connections()
        _forget_last_task()
        try:
            Attempt(self._backend, self._queue, job, decide, self._report).run()
        finally:
            db.reset_queries()
            db.close_old_connections()

    def describe(self, job: Job) -> str:
        return name_of(record_of(job, self._queue))


def _forget_last_task() -> None:
    """Reset what Django keeps for a request.

    A fresh context would also drop the clients that a project keeps for each thread, and hide a task's
    variables from the log of its failure.
    """
    translation.deactivate()
    timezone.deactivate()
    set_urlconf(None)
