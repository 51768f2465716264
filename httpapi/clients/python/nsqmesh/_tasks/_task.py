"""A declared task, which enqueues calls of its function and reads their results."""

import asyncio
import inspect
import time
import uuid
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from contextvars import Context, copy_context
from copy import copy
from dataclasses import dataclass, field
from functools import partial, update_wrapper
from typing import Any, Final, Generic, ParamSpec, Self, TypeVar, overload

from .. import _publishing
from .._errors import RequestError
from .._publishing import CancelResult
from .._retries import Retries
from .._values import Duration, seconds
from ._broker import Broker, delay_of
from ._call import Call, Hook, hooked
from ._capture import Captured
from ._message import Message, exact_json, is_call_id
from ._record import Record
from ._reserved import is_outage
from ._results import own_first
from ._threads import to_thread

# The seconds between two looks at a result, which grow from the first to the longest.
_FIRST_PAUSE: Final = 0.02
_LONGEST_PAUSE: Final = 1

Parameters = ParamSpec("Parameters")
_Returned = TypeVar("_Returned", covariant=True)
_Value = TypeVar("_Value")


class TaskFailed(Exception):
    """A call was rejected or cancelled, or has used up its attempts. The text has its last traceback."""


@dataclass(eq=False)
class App:
    """What the tasks of one `Tasks` share. A capture replaces its broker.

    Attributes:
        modules: Those that a child process imports to get the same tasks.
    """

    broker: Broker
    hooks: Sequence[Hook]
    tasks: dict[str, "Task[..., Any]"] = field(default_factory=dict)
    modules: list[str] = field(default_factory=list)

    def queues(self) -> list[str]:
        return sorted({task._queue for task in self.tasks.values()})


class Task(Generic[Parameters, _Returned]):
    """A function that workers run, as `Tasks.task` returns it. Calling it runs it here, as before.

    Attributes:
        name: The name in its messages.
    """

    _delay: float | None = None

    def __init__(
        self,
        app: App,
        function: Callable[Parameters, _Returned],
        /,
        *,
        name: str,
        queue: str,
        retries: Retries,
        time_limit: float | None,
        has_result: bool,
    ) -> None:
        update_wrapper(self, function, updated=())
        self.name: str = name
        self._app = app
        self._function = function
        self._signature = inspect.signature(function, follow_wrapped=False)  # A decorator may add arguments.
        self._is_async = inspect.iscoroutinefunction(function)
        self._queue = queue
        self._topic = app.broker.topics.of_queue(queue)
        self._retries = retries
        self._time_limit = time_limit
        self._has_result = has_result

    def __call__(self, /, *args: Parameters.args, **kwargs: Parameters.kwargs) -> _Returned:
        return self._function(*args, **kwargs)

    def using(self, *, delay: Duration) -> Self:
        """Return a copy whose calls are due `delay` after their enqueue."""
        task = copy(self)
        task._delay = seconds("delay", delay)
        return task

    def enqueue(self, /, *args: Parameters.args, **kwargs: Parameters.kwargs) -> str:
        """Publish a call, and return its id. In a unique queue, that may be of an unfinished equal call.

        Raises:
            RequestError: The mesh has not accepted the call. If `unconfirmed` is set, it may still run.
            TypeError: The arguments do not fit the function, or JSON would change them.
            ValueError: The running call of a unique queue would join itself.
        """
        message = self._message(args, kwargs)
        with self._hooked(message):
            return self._app.broker.send(message, message.encode())

    async def aenqueue(self, /, *args: Parameters.args, **kwargs: Parameters.kwargs) -> str:
        """Is like `enqueue`, for asyncio."""
        message, broker = self._message(args, kwargs), self._app.broker
        with self._hooked(message):
            body = message.encode()
            if message.name or message.has_result or isinstance(broker.mesh, Captured):
                return await to_thread(broker.send, message, body)
            request = _publishing.publish_request(self._topic, body, delay_of(message.record) or None)
            await broker.mesh._session.calls.make(request)  # A single request needs no thread.
            return message.record.id

    @overload
    def result(self: "Task[..., Coroutine[Any, Any, _Value]]", id: str, *, timeout: Duration) -> _Value: ...
    @overload
    def result(self, id: str, *, timeout: Duration) -> _Returned: ...
    def result(self, id: str, *, timeout: Duration) -> Any:
        """Wait for a call that any process has enqueued, and return its value. A `timeout` of 0 only looks.

        Raises:
            TaskFailed: The call has failed for good, or was cancelled.
            TimeoutError: It has not ended yet, and goes on.
            LookupError: This task has no call with that id, or its result has expired.
            RequestError: The mesh cannot tell.
            TypeError: The task is declared without `result=True`.
        """
        deadline = time.monotonic() + seconds("timeout", timeout)
        pauses = _pauses(id, deadline)
        while not (record := self._success(id, deadline)):
            time.sleep(next(pauses))
        return record.return_value

    @overload
    async def aresult(
        self: "Task[..., Coroutine[Any, Any, _Value]]", id: str, *, timeout: Duration
    ) -> _Value: ...
    @overload
    async def aresult(self, id: str, *, timeout: Duration) -> _Returned: ...
    async def aresult(self, id: str, *, timeout: Duration) -> Any:
        """Is like `result`, for asyncio."""
        deadline = time.monotonic() + seconds("timeout", timeout)
        pauses = _pauses(id, deadline)
        while not (record := await to_thread(self._success, id, deadline)):
            await asyncio.sleep(next(pauses))
        return record.return_value

    def cancel(self, id: str) -> CancelResult:
        """Keep a call from running, or interrupt it. The nodes search the task's whole queue for it.

        Returns:
            "cancelled", "running" if a worker has it, or "unknown" if no unfinished call has the id.

        Raises:
            RequestError: The mesh has not confirmed the cancel, as while a node is missing.
        """
        if not is_call_id(id):
            return "unknown"
        broker, queues = self._app.broker, [self._queue]
        if self._has_result and (record := broker.results.read(id)):
            if record.task != self.name:
                return "unknown"
            id, queues = record.id, own_first(record.queue, queues)
        return broker.cancel(id, queues, has_result=self._has_result)

    async def acancel(self, id: str) -> CancelResult:
        """Is like `cancel`, for asyncio."""
        return await to_thread(self.cancel, id)

    def __repr__(self) -> str:
        return f"<Task {self.name}>"

    def _message(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Message:
        self._signature.bind(*args, **kwargs)
        now = time.time()
        record = Record(
            id=uuid.uuid4().hex,
            task=self.name,
            queue=self._queue,
            args=exact_json(list(args)),
            kwargs=exact_json(kwargs),
            enqueued_at=now,
            run_after=now + self._delay if self._delay else None,
        )
        return self._app.broker.message_for(record, self._signature, self._has_result)

    def _hooked(self, message: Message) -> ExitStack:
        return hooked(self._app.hooks, Call(message, self._topic)) if self._app.hooks else ExitStack()

    @contextmanager
    def _batch(self, calls: Iterable[Any]) -> Iterator[list[Message]]:
        """The hooks of each call get a context of their own, so that its span is no child of another's."""
        if self._delay:
            raise ValueError("a batch cannot have a delay; enqueue each call")
        calls = list(calls)
        if not all(isinstance(args, tuple) for args in calls):
            raise TypeError("each call must be a tuple of arguments, such as (17,)")
        messages = [self._message(args, {}) for args in calls]
        with ExitStack() as stack:
            for message in messages if self._app.hooks else ():
                context = copy_context()
                stack.push(partial(_leave_in, context, context.run(self._hooked, message)))
            yield messages

    def _success(self, id: str, deadline: float) -> Record | None:
        if not self._has_result:
            raise TypeError(f"{self.name} keeps no result; declare it with result=True")
        try:
            record = self._app.broker.results.read_outcome(id, self._app.queues()) if is_call_id(id) else None
        except RequestError as error:
            if is_outage(error) and time.monotonic() < deadline:
                return None
            raise
        if not record or record.task != self.name:
            raise LookupError(f"{self.name} has no call with the id {id!r:.50}")
        if record.status == "FAILED":
            trace = record.errors[-1][1] if record.errors else ""
            raise TaskFailed(f"{record.describe()} has failed:\n{trace}".rstrip())
        return record if record.status == "SUCCESSFUL" else None


def _leave_in(context: Context, hooks: ExitStack, *exception: Any) -> None:
    context.run(hooks.__exit__, *exception)


def _pauses(id: str, deadline: float) -> Iterator[float]:
    pause = _FIRST_PAUSE
    while (left := deadline - time.monotonic()) > 0:
        yield min(pause, left)
        pause = min(pause * 1.5, _LONGEST_PAUSE)
    raise TimeoutError(f"the call {id} has not ended yet")
