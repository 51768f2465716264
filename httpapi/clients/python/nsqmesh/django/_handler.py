"""The handler that a worker gets for each queue."""

from collections.abc import Callable
from functools import partial
from typing import Any

import django
from django import db
from django.core import checks
from django.urls import set_urlconf
from django.utils import timezone, translation

from .. import Job
from .._framework import Death, Decide, Framework, Retries
from .._tasks._message import message_of
from ._attempt import DjangoAttempt
from ._backend import Backend
from ._declared import import_tasks, task_named
from ._retries import marks
from ._tasks import task_backends


class Handler(Framework):
    """`report` gets a line about each task's outcome. `has_checked` says that Django's checks have run."""

    def __init__(
        self,
        backend: Backend,
        queue: str,
        report: Callable[[str], object] | None,
        *,
        has_checked: bool,
        time_limit: float | None = None,
    ) -> None:
        self._has_checked = has_checked
        self._time_limit = time_limit
        self._report = report
        self._backend = backend
        self._queue = queue

    def __call__(self, job: Job, decide: Decide) -> None:
        """Treat a job as Django treats a request, which gets no stale connection and leaves none open."""
        db.close_old_connections()
        _use_defaults()
        try:
            self._attempt(job, decide).run()
        finally:
            db.reset_queries()
            db.close_old_connections()

    def describe(self, job: Job) -> str:
        return message_of(job, self._queue).record.describe()

    def retries_of(self, job: Job) -> Retries | None:
        # The message may have an old path of the task.
        task = task_named(message_of(job, self._queue).record.task)
        return marks.get(task.module_path) if task else None

    def record_death(self, job: Job, death: Death, decide: Decide) -> bool:
        try:
            return self._attempt(job, decide).record_death(death)
        finally:
            db.connections.close_all()  # A receiver may have opened one, which the parent rarely needs.

    def __reduce__(self) -> tuple[Any, ...]:
        settings = bool(self._report), self._has_checked, self._time_limit
        return _set_up_child, (self._backend.alias, self._queue, *settings)

    def _attempt(self, job: Job, decide: Decide) -> DjangoAttempt:
        return DjangoAttempt(self._backend, self._queue, job, decide, self._report, self._time_limit)


def _set_up_child(
    alias: str, queue: str, is_verbose: bool, has_checked: bool, time_limit: float | None
) -> Handler:
    django.setup()
    if has_checked:  # They import the URLs, and with them the tasks and receivers that only views import.
        checks.run_checks(databases=[])  # Otherwise Django 6.1 connects to each one.
    import_tasks()
    backend = task_backends[alias]
    if backend.supports_get_result:
        backend._broker.results.find_working_node()
    report = partial(print, flush=True) if is_verbose else None
    return Handler(backend, queue, report, has_checked=has_checked, time_limit=time_limit)


def _use_defaults() -> None:
    """A job gets a copy of its thread's context, where an import may have activated a language or a zone."""
    translation.deactivate()
    timezone.deactivate()
    set_urlconf(None)
