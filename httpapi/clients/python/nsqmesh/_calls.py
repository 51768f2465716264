"""Carries out the calls of an AsyncClient: a quick success on the event loop, and all else on threads."""

import asyncio
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from threading import Lock
from time import monotonic
from typing import Any, Final

from ._connection import Cancellation
from ._loop_tries import LoopTries
from ._request import Request, Response
from ._transport import Transport

# Each call that has a place needs at most one connection and one thread.
_PLACES: Final = 32


class Call(asyncio.Future[Response]):
    """The result of a request. It passes a cancellation on at once.

    The cancelled task itself goes on only after its canceller, which may by then have made the next call.
    """

    def __init__(self, transport: Transport, request: Request) -> None:
        super().__init__()
        self._transport = transport
        self.request = request
        self.made_at = monotonic()
        request.cancellation = Cancellation()

    def cancel(self, msg: Any = None) -> bool:
        if not self.done():
            self._transport.cancel(self.request)
        return super().cancel(msg)

    def settle(self, outcome: Response | BaseException) -> None:
        """Only the call's own loop may call this."""
        if self.done():
            return
        if isinstance(outcome, Response):
            self.set_result(outcome)
        else:
            self.set_exception(outcome)


class Calls:
    """Gives calls their places in the order of arrival. Several loops may share it.

    Attributes:
        loop_tries: The client's workers use them too, and need no place for that.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self.loop_tries = LoopTries(transport, self._submit)
        self._lock = Lock()  # It guards the fields below.
        self._executor = _new_executor()
        self._waiting: deque[Call] = deque()
        self._placed: set[Call] = set()
        self._awaited: dict[Call, Future[None]] = {}  # By a close.

    def make(self, request: Request) -> Call:
        """Begin a call on the running loop."""
        call = Call(self._transport, request)
        with self._lock:
            if len(self._placed) >= _PLACES:
                self._waiting.append(call)
                return call
            self._placed.add(call)
        self._start(call, call.get_loop())
        return call

    def under_way(self) -> list[Future[None]]:
        """Return a future for the end of each call, also of a cancelled one whose try is still open."""
        with self._lock:
            return [self._awaited.setdefault(call, Future()) for call in (*self._placed, *self._waiting)]

    def end_threads(self) -> None:
        """Let the threads end once they are idle. A later call starts new ones."""
        with self._lock:
            self._executor.shutdown(wait=False)
            self._executor = _new_executor()
        self.loop_tries.end_round()

    def _start(self, call: Call | None, running: asyncio.AbstractEventLoop | None = None) -> None:
        """Start a call that has a place, on the `running` loop if it can, and otherwise on a thread."""
        while call:
            try:
                loop, then = call.get_loop(), partial(self._continue, call)
                if not (loop is running and self.loop_tries.begin(call.request, loop, then)):
                    self._submit(self._serve, call)
                return
            except BaseException as error:  # Such as a name that is not Unicode, or the lack of a thread.
                self._transport.cancel(call.request)
                call = self._end(call, error)

    def _continue(self, call: Call, response: Response | None) -> None:
        if response:
            call.settle(response)
            self._start(self._pass_place(call), call.get_loop())
        else:
            self._start(call)

    def _submit(self, task: Callable[..., None], *arguments: object) -> None:
        """A loop's own executor would not do, because handlers can fill it."""
        with self._lock:
            self._executor.submit(task, *arguments)

    def _serve(self, call: Call | None) -> None:
        """Carry out a call on this thread, and then those that get its place."""
        while call:
            try:
                response = self._transport.send_queued(call.request, call.made_at)
            except BaseException as error:
                call = self._end(call, error)
            else:
                call = self._end(call, response)

    def _end(self, call: Call, outcome: Response | BaseException) -> Call | None:
        with suppress(RuntimeError):  # The loop is closed.
            call.get_loop().call_soon_threadsafe(call.settle, outcome)
        return self._pass_place(call)

    def _pass_place(self, ended: Call) -> Call | None:
        """Return the waiting call that gets the place. The caller must start it."""
        successor = None
        with self._lock:
            self._placed.discard(ended)
            awaited = self._awaited.pop(ended, None)
            if self._waiting and len(self._placed) < _PLACES:
                self._placed.add(successor := self._waiting.popleft())
        if awaited:
            awaited.set_result(None)
        return successor


def _new_executor() -> ThreadPoolExecutor:
    # It starts threads only on demand. The extra one watches the loops.
    return ThreadPoolExecutor(_PLACES + 1, "nsqmesh request")
