"""Declares the tasks of an application, and starts their workers."""

import asyncio
import inspect
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager, closing, contextmanager
from typing import Any, TypeVar, TypeVarTuple, overload

from .._async_client import AsyncClient
from .._client import Client
from .._failures import failure_of
from .._framework import Fate
from .._retries import Retries
from .._values import Duration, timer_seconds
from ._broker import Broker
from ._call import Call, Hook
from ._capture import Captured
from ._handler import MAIN_MODULES, AsyncHandler, Handler, TaskAttempt, apps
from ._task import App, Parameters, Task
from ._threads import to_thread
from ._topics import CHANNEL, Topics

_Value = TypeVar("_Value")
_Args = TypeVarTuple("_Args")


class Tasks:
    """The tasks of one application. Each queue is the topic PREFIX.QUEUE, as with Django's backend."""

    def __init__(
        self,
        prefix: str,
        mesh: Client | AsyncClient | None = None,
        *,
        hooks: Sequence[Hook] = (),
        channel: str = CHANNEL,
    ) -> None:
        """Check the options. Nothing connects before it is used.

        Args:
            prefix: Begins the name of each topic. Give each application on a mesh its own.
            mesh: A client of either kind, whose options are used. The default is `Client()`.
            hooks: Each gets a Call, and returns a context manager that encloses its enqueue or its attempt.
            channel: That of the workers. To share tasks with a Django project, give "django".

        Raises:
            TypeError, ValueError: An option is invalid.
        """
        if not isinstance(mesh, Client | AsyncClient | None):
            raise TypeError(f"mesh must be a Client or an AsyncClient, not {mesh!r}")
        if not all(map(callable, hooks := tuple(hooks))):
            raise TypeError(f"hooks must be functions, not {hooks!r}")
        self._mesh = mesh if isinstance(mesh, Client) else Client._like(mesh) if mesh else Client()
        self._app = App(Broker(self._mesh, Topics(prefix, channel)), hooks)
        apps.add(self._app)

    @overload
    def task(self, function: Callable[Parameters, _Value], /) -> Task[Parameters, _Value]: ...
    @overload
    def task(
        self,
        /,
        *,
        name: str | None = None,
        queue: str = "default",
        max_attempts: int | None = None,
        retry_delay: Duration | None = None,
        max_retry_delay: Duration | None = None,
        time_limit: Duration | None = None,
        result: bool = False,
    ) -> Callable[[Callable[Parameters, _Value]], Task[Parameters, _Value]]: ...
    def task(
        self,
        function: Callable[..., Any] | None = None,
        /,
        *,
        name: str | None = None,
        queue: str = "default",
        max_attempts: int | None = None,
        retry_delay: Duration | None = None,
        max_retry_delay: Duration | None = None,
        time_limit: Duration | None = None,
        result: bool = False,
    ) -> Any:
        """Declare a plain or async function as a task.

        Args:
            name: The name in messages. The default is the function's dotted path.
            queue: One that is named nsqmesh-unique, or ends in .nsqmesh-unique, joins equal calls.
            max_attempts: A failure in this attempt is final. The policy's own limit still holds.
            retry_delay: The wait before a retry, which doubles up to `max_retry_delay` if that is given.
            time_limit: How long an attempt may run before it is interrupted and fails. The default is an
                hour, or the node's --max-msg-timeout if that is longer.
            result: Whether the mesh keeps the outcome of each call for a week, for `Task.result`.

        Raises:
            TypeError, ValueError: An option is invalid, or the name is taken.
        """
        app = self._app
        retries = Retries.of(max_attempts, retry_delay, max_retry_delay, delay_name="retry_delay")
        limit = None if time_limit is None else timer_seconds("time_limit", time_limit, least=0.001)
        app.broker.topics.check_queue(queue)
        if name is not None and not (isinstance(name, str) and name):
            raise ValueError(f"name must be a str that is not empty, not {name!r}")

        def declare(function: Callable[..., Any]) -> Task[..., Any]:
            if not callable(function):
                raise TypeError(f"a task must be a function, not {function!r}; for a name, write name=")
            if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
                raise TypeError("a task must not be a generator, because calling it would not run its code")
            path = name or _path_of(function)
            task = Task(
                app, function, name=path, queue=queue, retries=retries, time_limit=limit, has_result=result
            )
            if app.tasks.setdefault(path, task) is not task:
                raise ValueError(f"two tasks are named {path!r}; give one of them name=")
            return task

        return declare if function is None else declare(function)

    def enqueue_many(self, task: Callable[[*_Args], object], calls: Iterable[tuple[*_Args]], /) -> list[str]:
        """Publish a call of `task` for each tuple of arguments in one request, and return their ids.

        It raises what `Task.enqueue` does, and ValueError for a delay. A unique queue gets the calls singly.
        """
        with self._own(task)._batch(calls) as messages:
            return self._app.broker.send_many(messages)

    async def aenqueue_many(
        self, task: Callable[[*_Args], object], calls: Iterable[tuple[*_Args]], /
    ) -> list[str]:
        """Is like `enqueue_many`, for asyncio."""
        with self._own(task)._batch(calls) as messages:
            return await to_thread(self._app.broker.send_many, messages)

    @asynccontextmanager
    async def work(
        self,
        *queues: str,
        concurrency: int = 1,
        processes: int | None = None,
        recycle_jobs: int | None = None,
        recycle_mb: int | None = None,
        msg_timeout: Duration = 60,
        stop_timeout: Duration = 25,
    ) -> AsyncIterator[AsyncClient]:
        """Run the tasks of some queues, by default of all, until the block ends.

        The options are those of `Client.work`, and count for each queue. The block gets the workers'
        client, whose `run` waits for a signal. Inside `capture`, no worker starts.

        Raises:
            RequestError: No node has accepted a worker, or it may not keep results.
            ChildProcessError: A child process cannot import the tasks.
            TypeError, ValueError: An option is invalid, or Django's workers serve a queue.
        """
        app, broker = self._app, self._app.broker
        if not app.tasks:
            raise ValueError("no task is declared; import their modules first")

        async def start(mesh: AsyncClient, queue: str) -> None:
            own = [task for task in app.tasks.values() if task._queue == queue]
            is_async = bool(own) and all(task._is_async for task in own) and not processes
            handler: Any = (AsyncHandler if is_async else Handler)(app, queue)
            await mesh.work(
                broker.topics.of_queue(queue),
                broker.topics.channel,
                handler,
                concurrency=concurrency,
                processes=processes,
                recycle_jobs=recycle_jobs,
                recycle_mb=recycle_mb,
                msg_timeout=msg_timeout,
                stop_timeout=stop_timeout,
            )

        names = sorted(set(queues)) or app.queues()
        for queue in names:
            broker.topics.check_queue(queue)
        async with AsyncClient._like(self._mesh) as mesh:
            if not isinstance(broker.mesh, Captured):
                if any(task._has_result and task._queue in names for task in app.tasks.values()):
                    await to_thread(broker.results.check)
                await asyncio.gather(*(to_thread(broker.refuse_second_channel, queue) for queue in names))
                await asyncio.gather(*(start(mesh, queue) for queue in names))
            yield mesh

    @contextmanager
    def capture(self) -> Iterator[list[Call]]:
        """For tests: list the calls that any thread enqueues in the block, instead of publishing them."""
        real = self._app.broker
        captured = Captured(real.topics.prefix)
        self._app.broker = captured.broker
        try:
            yield captured.calls
        finally:
            self._app.broker = real

    def perform(self, call: Call, *, attempt: int = 1) -> None:
        """Run one attempt of a captured call as a worker would, without a time limit. Raises what it does."""
        with closing(asyncio.Runner()) as runner, self._performing(call, attempt, runner) as performed:
            performed.run()

    async def aperform(self, call: Call, *, attempt: int = 1) -> None:
        """Is like `perform`, for asyncio."""
        with self._performing(call, attempt, None) as performed:
            await performed.run_from_loop()

    @contextmanager
    def _performing(self, call: Call, attempt: int, runner: asyncio.Runner | None) -> Iterator[TaskAttempt]:
        if not isinstance(captured := self._app.broker.mesh, Captured):
            raise LookupError("a call can be performed only inside its capture")
        job = captured.job_of(call, attempt)

        def decide(error: BaseException) -> Fate:
            if (ending := failure_of(error).ending) == "postpone":
                return "returned"
            return "given up" if job.last_attempt or ending == "reject" else "retried"

        try:
            yield TaskAttempt(self._app, call.queue, job, decide, runner)
        except BaseException as error:
            if decide(error) == "given up":
                captured.finish(call.id)
            raise
        captured.finish(call.id)

    def _own(self, task: object) -> Task[..., Any]:
        if not (isinstance(task, Task) and task._app is self._app):
            raise TypeError(f"{task!r} is none of these tasks")
        return task


def _path_of(function: Callable[..., Any]) -> str:
    if not hasattr(function, "__qualname__"):
        raise ValueError(f"{function!r} has no name of its own, so give it name=")
    if function.__module__ in MAIN_MODULES:
        raise ValueError(
            f"{function.__qualname__} is in the main script, which other processes know by another name."
            " Give it name=, or move it to a module"
        )
    return f"{function.__module__}.{function.__qualname__}"
