"""Calls a worker's handler, on threads or in the tasks of an event loop."""

import asyncio
import inspect
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from contextvars import ContextVar, copy_context
from functools import partial
from queue import SimpleQueue
from typing import Final, TypeAlias

from ._in_flight import Delivery
from ._job import Job

Handler: TypeAlias = Callable[[Job], object]

# The handlers to which the current thread or task belongs.
_current: Final[ContextVar["Handlers | None"]] = ContextVar("nsqmesh_handlers", default=None)

_NEEDS_LOOP: Final = "Client cannot await a handler; use AsyncClient, or a plain function"
_YIELDS: Final = "a handler must not be a generator, because calling it would not run its code"


class Handlers:
    """Runs a handler for each job, and then calls `done` with its exception, or with None.

    A coroutine function runs on `loop`. Any other handler runs on one of `concurrency` threads. If a
    handler returns an awaitable or a Future, as a lambda or a decorator may, its job ends only with that.
    """

    def __init__(
        self,
        handler: Handler,
        concurrency: int,
        loop: asyncio.AbstractEventLoop | None,
        done: Callable[[Delivery, BaseException | None], None],
    ) -> None:
        if not callable(handler):
            raise TypeError(f"handler must be a function, not {handler!r}")
        if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
            raise TypeError(_YIELDS)
        is_async = inspect.iscoroutinefunction(handler) or inspect.iscoroutinefunction(type(handler).__call__)
        if is_async and loop is None:
            raise TypeError(_NEEDS_LOOP)
        self._handler = handler
        self._loop = loop
        self._done = done
        self._context = copy_context()
        self._context.run(_current.set, self)
        self._threads = 0 if is_async else concurrency
        self._waiting: SimpleQueue[Delivery | None] = SimpleQueue()  # None ends a thread.
        self._tasks: set[asyncio.Task[BaseException | None]] = set()  # Only the loop's thread uses it.

    def loops(self) -> dict[str, Callable[[], None]]:
        """Return the loops that each need a thread until `close`, by name."""
        return {f"handler-{number}": self._keep_handling for number in range(self._threads)}

    def start(self, deliveries: list[Delivery]) -> bool:
        """Start a handler for each job. Return False, and start none, if the event loop is closed."""
        if not self._threads:
            return self._call_on_loop(partial(self._start_tasks, deliveries, self._handler))
        for delivery in deliveries:
            self._waiting.put(delivery)
        return True

    def cancel_tasks(self) -> None:
        self._call_on_loop(lambda: [task.cancel() for task in self._tasks])

    def include_caller(self) -> bool:
        """Report whether the caller is one of these handlers."""
        return _current.get() is self

    def close(self) -> None:
        for _ in range(self._threads):
            self._waiting.put(None)

    def _keep_handling(self) -> None:
        _current.set(self)
        while delivery := self._waiting.get():
            self._handle(delivery)

    def _handle(self, delivery: Delivery) -> None:
        try:
            result = self._handler(delivery.job)
            while isinstance(result, Future):
                result = result.result()
            if inspect.isawaitable(result):
                if self._call_on_loop(partial(self._start_tasks, [delivery], lambda _: result)):
                    return
                raise TypeError(_NEEDS_LOOP)
            _refuse_generator(result)
        except BaseException as error:  # Even SystemExit fails only its job.
            self._done(delivery, error)
        else:
            self._done(delivery, None)

    def _call_on_loop(self, callback: Callable[[], object]) -> bool:
        if self._loop:
            with suppress(RuntimeError):  # The loop is closed.
                self._loop.call_soon_threadsafe(callback, context=self._context)
                return True
        return False

    def _start_tasks(self, deliveries: list[Delivery], handler: Handler) -> None:
        for delivery in deliveries:
            task = asyncio.create_task(_exception_of(handler, delivery.job))
            self._tasks.add(task)
            task.add_done_callback(partial(self._end_task, delivery))

    def _end_task(self, delivery: Delivery, task: asyncio.Task[BaseException | None]) -> None:
        self._tasks.remove(task)
        self._done(delivery, asyncio.CancelledError() if task.cancelled() else task.result())


async def _exception_of(handler: Handler, job: Job) -> BaseException | None:
    try:
        result = handler(job)
        while inspect.isawaitable(result) or isinstance(result, Future):
            result = await (asyncio.wrap_future(result) if isinstance(result, Future) else result)
        _refuse_generator(result)
    except BaseException as error:  # SystemExit would end the event loop.
        return error
    return None


def _refuse_generator(result: object) -> None:
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError(_YIELDS)
