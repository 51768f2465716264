"""Shows the record of a call as Django's TaskResult."""

from datetime import UTC, datetime

from django.conf import settings

from .._tasks._record import Record
from ._declared import exception_named
from ._tasks import DEFAULT_TASK_PRIORITY, Task, TaskError, TaskResult, TaskResultStatus


def result_of(record: Record, task: Task, backend: str) -> TaskResult:
    """Return a copy for Django. Raises InvalidTask if the record has another queue that the backend lacks."""
    priority = DEFAULT_TASK_PRIORITY  # The task may be declared for another backend.
    is_as_declared = (task.backend, task.queue_name, task.priority) == (backend, record.queue, priority)
    if record.run_after or not is_as_declared:  # Django validates each copy, which is costly.
        run_after = _datetime_of(record.run_after)
        task = task.using(backend=backend, queue_name=record.queue, priority=priority, run_after=run_after)
    result = TaskResult(
        task=task,
        id=record.id,
        status=TaskResultStatus(record.status),
        enqueued_at=_datetime_of(record.enqueued_at),
        started_at=_datetime_of(record.started_at),
        last_attempted_at=_datetime_of(record.last_attempted_at),
        finished_at=_datetime_of(record.finished_at),
        args=record.args or [],
        kwargs=record.kwargs or {},
        backend=backend,
        errors=[_Error(exception_class_path=path, traceback=trace) for path, trace in record.errors],
        worker_ids=record.worker_ids(record.attempts),
    )
    object.__setattr__(result, "_return_value", record.return_value)  # Django's own backends do the same.
    return result


class _Error(TaskError):
    @property
    def exception_class(self) -> type[BaseException]:
        """Django's own property would import any module that a publisher has named."""
        return exception_named(self.exception_class_path) or Exception


def _datetime_of(seconds: float | None) -> datetime | None:
    """Convert as timezone.now does, which gives naive local time without USE_TZ."""
    return None if seconds is None else datetime.fromtimestamp(seconds, UTC if settings.USE_TZ else None)
