"""Runs the task that a job names, and reports the outcome to its record."""

import asyncio
import logging
import os
import socket
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from functools import cache
from typing import Any, Final

from .._errors import Postpone, Reject, RequestError
from .._framework import Death, Decide, Fate, Retries, raise_if_unfinished
from .._job import Job
from ._broker import Broker
from ._call import Call, Hook, hooked, running
from ._message import Message, is_call_id
from ._record import Record
from ._reserved import is_outage
from ._results import is_too_big
from ._threads import see_through

_log: Final = logging.getLogger("nsqmesh")

# The seconds for which a deploy, a canary or a rollback may leave old workers beside new publishers.
_DEPLOY_TIME: Final = 24 * 3600

# The seconds after which a task that could not begin comes again, and a refused success is written again.
_POSTPONEMENT: Final = 10
_WRITE_PAUSE: Final = 1


class _NotJson(Reject):
    """Its cause is the TypeError that the result shows, as in Django's own backends."""


@cache
def _worker_name(pid: int) -> str:
    return f"{socket.gethostname()[:40]}-{pid}"


class Attempt(ABC):
    """Each write comes before the job's answer, so a crash in between only repeats the attempt.

    During a deploy, only the message or only the worker may say that the task `has_result`.
    """

    def __init__(
        self,
        broker: Broker,
        message: Message,
        job: Job,
        decide: Decide,
        *,
        has_result: bool,
        retries: Retries | None,
        time_limit: float | None,
        hooks: Sequence[Hook] = (),
    ) -> None:
        self._began = time.monotonic()
        self._job = job
        self._decide = decide
        self._record = record = message.record
        self._call = Call(message, broker.topics.of_queue(record.queue), job)
        has_result = (has_result or message.has_result) and is_call_id(record.id)
        self._results = broker.results if has_result else None
        self._time_limit = time_limit
        self._hooks = hooks
        self._is_running = False  # From the record of its start until that of its success.
        if retries and retries.is_last(job.attempts):
            job.last_attempt = True

    def run(self) -> None:
        self._await_newer_worker()
        if not self._begin():
            self._announce_skip()
            return
        try:
            self._announce_start()
            with self._running():
                value = self._invoke()
            self._succeed(value)
        except BaseException as error:
            self._fail(error)
            raise
        self._announce_end(None)

    async def arun(self) -> None:
        """Is like `run`, for a coroutine function on the worker's event loop. It announces nothing."""
        self._await_newer_worker()
        try:
            if self._results and not await see_through(self._begin):
                return
            with self._running():
                value = await self._invoke()
            if self._results:
                await see_through(self._succeed, value)
        except BaseException as error:
            if self._is_running:
                await see_through(self._fail, error)
            raise

    def record_death(self, death: Death) -> bool:
        """Record the end of a task that cannot do so itself. Return True if it had already succeeded."""
        self._began -= death.seconds
        try:
            self._continue_from(self._results.read(self._record.id) if self._results else None)
        except RequestError as refusal:  # A write would now wipe out the errors of earlier attempts.
            _log.error("the failure of task %s is not stored: %s", self._record.id, refusal)
            self._results = None
        status = self._record.status
        if status == "SUCCESSFUL" or (death.has_decided and status != "RUNNING"):
            return status == "SUCCESSFUL"
        if status != "RUNNING" or self._record.attempts != self._job.attempts:
            self._note_beginning()
        stack = death.error.__traceback__
        try:
            raise death.error  # Receivers of Django's task_finished expect it in sys.exc_info().
        except BaseException as error:
            self._fail(error.with_traceback(stack))
        return False

    def _await_newer_worker(self) -> None:
        if obstacle := self._obstacle():
            due = max(self._job.timestamp.timestamp(), self._record.run_after or 0)
            if time.time() < due + _DEPLOY_TIME:
                _log.warning("%s waits for a newer worker, because %s", self._record.describe(), obstacle)
                raise Postpone(_POSTPONEMENT)

    def _begin(self) -> bool:
        """Mark the task as running. Return False if it has already succeeded."""
        results = self._results
        if results and time.monotonic() < results.down_until:  # Tasks without results must go on meanwhile.
            raise Postpone(_POSTPONEMENT)
        try:
            self._continue_from(results.read_before_attempt(self._record.id) if results else None)
            if self._record.status == "SUCCESSFUL":
                return False
            self._note_beginning()
            if self._results:
                self._results.write(self._record, may_join=True)
        except RequestError as error:
            if results and is_outage(error):
                results.down_until = time.monotonic() + _POSTPONEMENT / 2
            if not is_too_big(error):  # Waiting would not help with that.
                _log.error("task %s waits until its result can be stored: %s", self._record.id, error)
                raise Postpone(_POSTPONEMENT) from None
        self._is_running = True
        return True

    def _note_beginning(self) -> None:
        now = time.time()
        self._record.begin_attempt(self._job.attempts, _worker_name(os.getpid()), now)
        self._record.overdue_at = self._time_limit and now + self._time_limit
        self._record.published_at = self._job.timestamp.timestamp()

    def _continue_from(self, earlier: Record | None) -> None:
        if not earlier:
            return
        asked = self._record
        if earlier.is_same_call(asked):  # Only the message says what to run.
            earlier.queue, earlier.args, earlier.kwargs = asked.queue, asked.args, asked.kwargs
            earlier.joined = None
            self._record = earlier
        else:
            _log.warning("task %s keeps no result, because another call has its id", asked.id)
            self._results = None

    @contextmanager
    def _running(self) -> Iterator[None]:
        """Enclose the task's function. Hooks end before its success is stored, since they may commit."""
        token = running.set(self._call)
        try:
            with hooked(self._hooks, self._call) if self._hooks else nullcontext():
                yield
                raise_if_unfinished(self._job)
        finally:
            running.reset(token)

    def _succeed(self, value: Any) -> None:
        """A retry would repeat the task's effects, and most likely return the same. So this rejects."""
        refusal = "the task has run, but its return value cannot be kept"
        try:
            success = self._record.as_success(self._as_json(value), time.time())
            self._keep_writing(success)
        except TypeError as error:
            raise _NotJson(refusal) from error
        except (ValueError, RecursionError) as error:  # Such as NaN, or a list that contains itself.
            raise _NotJson(refusal) from TypeError(f"the return value is not JSON: {error}")
        except RequestError as error:
            if not is_too_big(error):
                raise
            raise Reject(f"{refusal}: {error}") from None
        self._record, self._is_running = success, False

    def _keep_writing(self, success: Record) -> None:
        """Hold the job while the mesh refuses its success, since giving it back would run the task again."""
        is_logged = False
        while self._results:
            try:
                self._results.write(success, may_join=True)
                return
            except RequestError as error:
                if not is_too_big(error) and not is_logged:
                    _log.error("task %s has run, and waits until its result is stored: %s", success.id, error)
                    is_logged = True
                if is_too_big(error) or self._job.lost or self._job.interrupted.wait(_WRITE_PAUSE):
                    raise

    def _fail(self, error: BaseException) -> None:
        """Record what the worker makes of an exception."""
        fate = self._decide(error)
        if fate != "not ours":
            if fate == "cancelled":  # Its exception only shows how it was interrupted.
                self._record.add_cancellation()
            elif fate != "returned":
                self._record.add_exception(self._cause_of(error))
            is_final = fate in ("given up", "cancelled")
            self._record.status = "FAILED" if is_final else "READY"
            self._record.finished_at = time.time() if is_final else None
            try:
                if self._results:
                    self._results.write(self._record, may_join=True)
            except RequestError as refusal:  # The next attempt will tell, or else the result gets overdue.
                _log.error("the failure of task %s is not stored: %s", self._record.id, refusal)
        self._announce_end(fate)

    def _cause_of(self, error: BaseException) -> BaseException:
        if isinstance(error, asyncio.CancelledError | InterruptedError):
            return self._job._limit_error or error
        return (isinstance(error, _NotJson) and error.__cause__) or error

    def _announce_start(self) -> None:  # noqa: B027
        pass

    def _announce_skip(self) -> None:  # noqa: B027
        pass

    def _announce_end(self, fate: Fate | None) -> None:  # noqa: B027
        """A success has no fate."""

    @abstractmethod
    def _obstacle(self) -> str:
        """Return why this code cannot run the call, although a newer release might, or ""."""

    @abstractmethod
    def _invoke(self) -> Any: ...

    @abstractmethod
    def _as_json(self, value: Any) -> Any:
        """Return what the result keeps of a return value, or raise TypeError or ValueError."""
