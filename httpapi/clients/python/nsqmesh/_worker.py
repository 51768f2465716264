"""The life of a worker: its first poll, its loop of polls, and its stop."""

import asyncio
import atexit
import itertools
import logging
import os
import socket
from collections.abc import Callable
from concurrent.futures import Future
from threading import Event, Thread
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

from ._answer import FINISH, GIVE_BACK, MAX_BATCH, answer_to
from ._connection import Cancellation
from ._errors import Postpone, Reject, RequestError, Retry
from ._handlers import Handler, Handlers
from ._in_flight import Delivery, InFlight
from ._job import Job
from ._publishing import check_name
from ._request import Request
from ._traces import short_error
from ._transport import Transport, backoff, log
from ._values import Duration, milliseconds, seconds

if TYPE_CHECKING:
    import typing_extensions

    # The default lets users annotate a plain `Worker`. At run time it would need Python 3.13.
    _Stopped = typing_extensions.TypeVar("_Stopped", default=Any)
else:
    _Stopped = TypeVar("_Stopped")

# The seconds for which a poll waits for jobs, and for which an interrupted job may still run.
_POLL_WAIT: Final = 5
_INTERRUPT_GRACE: Final = 5

_numbers: Final = itertools.count(1)


class Worker(Generic[_Stopped]):
    """A running worker, which a client's `work` returns."""

    def __init__(self, stop: Callable[[], _Stopped], /) -> None:
        self._stop = stop

    def stop(self) -> _Stopped:
        """Take no more jobs, and wait for the running ones. Await this if the client is an AsyncClient.

        Jobs that outlast `stop_timeout` are interrupted. If the worker's own handler calls this, it
        only begins the stop.

        Raises:
            TimeoutError: Some jobs were still not answered five seconds after that, and will run again.
        """
        return self._stop()


class Consumer:
    """The threads behind a Worker. They ask for one job for each free handler, and prefetch none.

    Attributes:
        started: Has the outcome of the first poll.
        stopped: Has the outcome of the stop.
    """

    def __init__(
        self,
        transport: Transport,
        topic: str,
        channel: str,
        handler: Handler,
        *,
        concurrency: int,
        msg_timeout: Duration,
        stop_timeout: Duration,
        name: str | None,
        loop: asyncio.AbstractEventLoop | None = None,
    ) -> None:
        if not isinstance(concurrency, int) or concurrency < 1:
            raise ValueError(f"concurrency must be a whole number of at least 1, not {concurrency!r}")
        topic, channel = check_name("topic", topic), check_name("channel", channel)
        msg_timeout = seconds("msg_timeout", msg_timeout, least=1)
        self._transport = transport
        self._label = f"{topic}/{channel}"
        self._concurrency = concurrency
        self._stop_timeout = seconds("stop_timeout", stop_timeout)
        self._pid = os.getpid()
        self._query: dict[str, str | int] = {
            "topic": topic,
            "channel": channel,
            "timeout": f"{milliseconds(msg_timeout)}ms",
            "client_id": name or f"{socket.gethostname()[:64]}-{self._pid}-{next(_numbers)}",
        }
        self._in_flight = InFlight(transport, self._label, msg_timeout)
        self._handlers = Handlers(handler, concurrency, loop, self._answer)
        self._stopping = Cancellation()
        self._polls_ended = Event()
        self._is_exiting = False  # An interpreter that shuts down makes good jobs fail.
        self.started = uncancellable_future()
        self.stopped = uncancellable_future()

    def start(self) -> None:
        """Start the threads. They are daemons, so that an abandoned job cannot keep the process alive."""
        loops = {
            "stop": self._await_stop,
            **self._in_flight.loops(),
            **self._handlers.loops(),
            "poll": self._run,
        }
        atexit.register(self._stop_at_exit)
        try:
            for role, loop in loops.items():
                Thread(target=loop, name=f"nsqmesh {self._label} {role}", daemon=True).start()
        except BaseException:
            self._polls_ended.set()
            raise

    def begin_stop(self) -> bool:
        """Begin the stop, and report whether the caller can wait for `stopped`."""
        if os.getpid() != self._pid:  # A forked child has the worker's connections, but not its threads.
            return False
        with self._in_flight.changed:
            self._stopping.set()
            self._in_flight.changed.notify_all()
        return not self._handlers.include_caller()

    def stop(self) -> None:
        if self.begin_stop():
            self.stopped.result()

    async def stop_async(self) -> None:
        if self.begin_stop():
            await asyncio.wrap_future(self.stopped)

    def _stop_at_exit(self) -> None:
        self._is_exiting = True
        self.stop()

    def _run(self) -> None:
        try:
            self._poll(self._concurrency, wait=0, retry_for=None)
        except Exception as error:
            self.started.set_exception(error)
        else:
            self.started.set_result(None)
            self._keep_polling()
        finally:
            self._polls_ended.set()

    def _keep_polling(self) -> None:
        pauses, logged_error = backoff(), ""
        while free := self._await_free_handlers():
            try:
                self._poll(free, wait=0 if logged_error else _POLL_WAIT, retry_for=0)
            except Exception as error:  # A worker that has started never gives up.
                if str(error) != logged_error and not self._stopping.is_set():
                    logged_error = str(error)
                    log.warning(
                        "%s; the worker keeps trying", error, exc_info=not isinstance(error, RequestError)
                    )
                self._stopping.wait(next(pauses))
            else:
                if logged_error:
                    log.warning("the worker of %s receives jobs again", self._label)
                    pauses, logged_error = backoff(), ""

    def _await_free_handlers(self) -> int:
        """Return how many jobs the worker can start, or 0 once it stops."""
        with self._in_flight.changed:
            while not self._stopping.is_set():
                if free := self._concurrency - len(self._in_flight):
                    return free
                self._in_flight.changed.wait()
        return 0

    def _poll(self, free: int, *, wait: int, retry_for: float | None) -> None:
        request = Request(
            "receive",
            {**self._query, "max": min(free, MAX_BATCH), "wait": f"{wait}s"},
            result_field="messages",
            wait=max(wait, 1),  # A node takes up to a second to look at the other nodes.
            retry_for=retry_for,
            idempotent=True,
            cancellation=self._stopping,
        )
        deliveries = self._in_flight.add(self._transport.send(request).result)
        if self._stopping.is_set() or not self._handlers.start(deliveries):
            self.begin_stop()
            for delivery in deliveries:
                self._in_flight.answer(delivery, GIVE_BACK)

    def _answer(self, delivery: Delivery, error: BaseException | None) -> None:
        job = delivery.job
        if error is None:
            answer = FINISH
        elif isinstance(error, Postpone):
            answer = answer_to(error)
        elif job.interrupted.is_set() or self._is_exiting:
            answer = GIVE_BACK
            self._log_failure(logging.WARNING, job, "was interrupted, and goes back", error)
        else:
            answer = answer_to(error)
            level = logging.WARNING if isinstance(error, Retry | Reject) else logging.ERROR
            self._log_failure(level, job, f"failed in attempt {job.attempts}", error)
        self._in_flight.answer(delivery, answer)

    def _log_failure(self, level: int, job: Job, event: str, error: BaseException) -> None:
        try:
            log.log(level, "job %s of %s %s", job.id, self._label, event, exc_info=error)
        except Exception:  # Python cannot print every exception; see whole_trace.
            log.log(level, "job %s of %s %s: %s", job.id, self._label, event, short_error(error))

    def _await_stop(self) -> None:
        """Carry out the stop, on a thread of its own so that it goes on if its caller does not wait."""
        self._stopping.wait()
        if not self._in_flight.await_empty(self._stop_timeout):
            for delivery in self._in_flight.deliveries():
                delivery.job.interrupted.set()
            self._handlers.cancel_tasks()
        self._polls_ended.wait()  # The last poll may still bring jobs, which go back.
        self._in_flight.await_empty(_INTERRUPT_GRACE)

        abandoned = ", ".join(delivery.job.id for delivery in self._in_flight.deliveries())
        self._in_flight.close()
        self._handlers.close()
        atexit.unregister(self._stop_at_exit)
        if abandoned:
            message = (
                f"abandoned jobs of {self._label}, because their handlers or the nodes did not answer within "
                f"stop_timeout; they will run again: {abandoned}"
            )
            log.error(message)  # Perhaps nobody waits for the stop.
            self.stopped.set_exception(TimeoutError(message))
        else:
            self.stopped.set_result(None)


def uncancellable_future() -> Future[None]:
    """Return a future that stays pending when a task that awaits it is cancelled."""
    future: Future[None] = Future()
    future.set_running_or_notify_cancel()
    return future
