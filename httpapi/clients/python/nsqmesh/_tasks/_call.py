"""One call of a task, as hooks, tests and the task itself see it."""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack
from contextvars import ContextVar
from functools import partial
from typing import Any, Final, TypeAlias

from .._job import Job
from ._message import Message


class Call:
    """One call of a task. Only the hook of an enqueue may change anything, and only the headers.

    Attributes:
        task: The task's name.
        id: It stays the same in all attempts.
        headers: Texts that travel with the call, such as a trace or the id of a request.
        attempt: The number of this attempt, from 1. During an enqueue it is 0.
    """

    def __init__(self, message: Message, topic: str, job: Job | None = None, /) -> None:
        record = message.record
        self.task: str = record.task
        self.queue: str = record.queue
        self.id: str = record.id
        self.args: list[Any] = record.args or []
        self.kwargs: dict[str, Any] = record.kwargs or {}
        self.headers: dict[str, str] = message.headers
        self.attempt: int = job.attempts if job else 0
        self._place = topic, message.name
        self._job = job

    @property
    def job(self) -> Job:
        """The delivery, with `last_attempt` and `interrupted`. Raises LookupError during an enqueue."""
        if not self._job:
            raise LookupError("a call has a job only while it runs")
        return self._job

    def __repr__(self) -> str:
        return f"<Call of {self.task}, id {self.id}>"


Hook: TypeAlias = Callable[[Call], AbstractContextManager[object]]

running: Final[ContextVar[Call | None]] = ContextVar("nsqmesh_call", default=None)


def current_call() -> Call | None:
    """Return the call that this code is running for, or None outside a worker's task."""
    return running.get()


def hooked(hooks: Sequence[Hook], call: Call) -> ExitStack:
    """Enter the hooks, the first outermost. Each may fail the call, but none can hide a failure."""
    with ExitStack() as stack:
        for hook in hooks:
            manager = hook(call)
            manager.__enter__()
            stack.push(partial(_leave, manager))
        return stack.pop_all()


def _leave(manager: AbstractContextManager[object], *exception: Any) -> None:
    manager.__exit__(*exception)
