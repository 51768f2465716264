"""The handler that runs the declared tasks of one queue."""

import asyncio
import inspect
from contextvars import copy_context
from importlib import import_module
from typing import Any, Final
from weakref import WeakSet

from .._framework import Death, Decide, Framework, Retries
from .._job import Job
from ._attempt import Attempt
from ._message import exact_json, message_of
from ._task import App, Task
from ._threads import see_through

# Those of all Tasks in this process, among which a child process finds its parent's.
apps: Final[WeakSet[App]] = WeakSet()

MAIN_MODULES: Final = ("__main__", "__mp_main__")


class TaskAttempt(Attempt):
    """`runner` awaits an async task where the worker's own event loop is out of reach."""

    def __init__(
        self, app: App, queue: str, job: Job, decide: Decide, runner: asyncio.Runner | None = None
    ) -> None:
        message = message_of(job, queue)
        self._task = task = app.tasks.get(message.record.task)
        self._runner = runner
        self.is_async = bool(task and task._is_async)
        super().__init__(
            app.broker,
            message,
            job,
            decide,
            has_result=bool(task and task._has_result),
            retries=task._retries if task else None,
            time_limit=task._time_limit if task else None,
            hooks=app.hooks,
        )

    async def run_from_loop(self) -> None:
        await (self.arun() if self.is_async or not self._task else see_through(self.run))

    def _obstacle(self) -> str:
        if not self._task:
            return "it is unknown; if this code has it, import its module"
        try:
            self._task._signature.bind(*self._call.args, **self._call.kwargs)
        except TypeError as error:
            return f"its arguments do not fit: {error}"
        return ""

    def _invoke(self) -> Any:
        if not self._task:
            raise LookupError(f"no task is named {self._call.task[:200]!r}")
        args, kwargs = self._call.args, self._call.kwargs
        if self._results:  # A task that changes its arguments must not change its record.
            args, kwargs = exact_json(args), exact_json(kwargs)
        value = self._task._function(*args, **kwargs)
        if self.is_async:
            return self._await(self._runner, value) if self._runner else value
        if inspect.isawaitable(value) or inspect.isgenerator(value) or inspect.isasyncgen(value):
            if inspect.iscoroutine(value):
                value.close()
            raise TypeError(f"{self._task.name} has returned {value!r} without running it; use async def")
        return value

    def _await(self, runner: asyncio.Runner, coroutine: Any) -> Any:
        try:
            return runner.run(coroutine, context=copy_context())
        finally:
            if self._job._is_cut_short:  # That may have struck the loop, and so not have unwound the task.
                runner.close()

    def _as_json(self, value: Any) -> Any:
        return exact_json(value)

    def _succeed(self, value: Any) -> None:
        if self._results:
            super()._succeed(value)

    def _fail(self, error: BaseException) -> None:
        if self._results:
            super()._fail(error)


class Handler(Framework):
    """Runs a plain task on its thread, and moves an async one to the worker's event loop."""

    def __init__(self, app: App, queue: str, runner: asyncio.Runner | None = None) -> None:
        self._app = app
        self._queue = queue
        self._runner = runner
        self.shortest_limit = min(
            filter(None, (task._time_limit for task in app.tasks.values())), default=None
        )

    def __call__(self, job: Job, decide: Decide) -> object:
        attempt = TaskAttempt(self._app, self._queue, job, decide, self._runner)
        if attempt.is_async and not self._runner:
            return attempt.arun()
        attempt.run()
        return None

    def describe(self, job: Job) -> str:
        return message_of(job, self._queue).record.describe()

    def retries_of(self, job: Job) -> Retries | None:
        return task._retries if (task := self._task_of(job)) else None

    def time_limit_of(self, job: Job) -> float | None:
        return task._time_limit if self.shortest_limit and (task := self._task_of(job)) else None

    def record_death(self, job: Job, death: Death, decide: Decide) -> bool:
        return TaskAttempt(self._app, self._queue, job, decide).record_death(death)

    def __reduce__(self) -> tuple[Any, ...]:
        app = self._app
        modules = list(dict.fromkeys(app.modules + [task.__module__ for task in app.tasks.values()]))
        if any(module in MAIN_MODULES for module in modules):
            raise TypeError("a task is in the main script, which they never run. Move it to another file")
        return _set_up_child, (modules, app.broker.topics.prefix, set(app.tasks), self._queue)

    def _task_of(self, job: Job) -> Task[..., Any] | None:
        return self._app.tasks.get(message_of(job, self._queue).record.task)


class AsyncHandler(Handler):
    """Spares the threads if all tasks of a queue are async. A deploy may still bring it a plain one."""

    async def __call__(self, job: Job, decide: Decide) -> None:
        await TaskAttempt(self._app, self._queue, job, decide).run_from_loop()


def _set_up_child(modules: list[str], prefix: str, names: set[str], queue: str) -> Handler:
    for module in modules:
        import_module(module)
    alike = [app for app in apps if app.broker.topics.prefix == prefix and names & app.tasks.keys()]
    if not alike:
        raise LookupError(f"the import of {', '.join(modules)} declares none of the tasks of {prefix}")
    app = max(alike, key=lambda app: len(names & app.tasks.keys()))  # A deploy may have changed the files.
    if any(task._has_result for task in app.tasks.values()):
        app.broker.results.find_working_node()
    return Handler(app, queue, asyncio.Runner())  # All tasks share its loop, as pools of connections need.
