"""Lets an event loop make the first try of a request, which spares two changes of threads."""

import asyncio
from collections.abc import Callable
from functools import partial
from threading import Event, Lock
from typing import Final, TypeAlias

from ._connection import Connection
from ._request import Request, Response
from ._transport import Transport

# A try that the loop has not ended after one or two times these seconds goes to a thread.
_LOOP_PATIENCE: Final = 0.1

# Gets a plain success on the loop. With None, and on any thread, it must have a thread continue the request.
Then: TypeAlias = Callable[[Response | None], None]

_Step: TypeAlias = Callable[[], None]


class LoopTries:
    """The loop sends a request if a connection is open, and reads a plain success. Loops may share it.

    A thread continues any other try, and one that takes long. So deadlines and failover are the transport's
    alone, and go on while the loop is blocked or after it has ended.
    """

    def __init__(self, transport: Transport, submit: Callable[[_Step], None]) -> None:
        """`submit` runs a function on a thread, or raises RuntimeError."""
        self._transport = transport
        self._submit = submit
        self._patience = min(_LOOP_PATIENCE, transport.timeout / 4)
        self._lock = Lock()  # It guards the fields below.
        # The steps that loops have yet to take, each with its substitute. Whoever removes one must call it.
        self._on_loop: dict[_Step, _Step] = {}
        self._is_watching = False
        self._round_ended = Event()

    def begin(self, request: Request, loop: asyncio.AbstractEventLoop, then: Then) -> bool:
        """Report whether the running loop has the try, so that `then` will be called.

        Otherwise the caller must give the request to a thread, because its try may be open all the same.
        """
        if not (connection := self._transport.begin(request)):
            return False
        read = partial(self._read, loop, connection, request, then)
        try:
            loop.add_reader(connection.fileno(), self._take, read)
        except NotImplementedError:  # As the default loop of Windows raises.
            return False
        self._expect(read, partial(_leave_to_thread, loop, connection, then))
        return True

    def call_soon(self, loop: asyncio.AbstractEventLoop, step: _Step, substitute: _Step) -> None:
        """Call `step` in the running loop's next turn, or `substitute` on any thread if that takes long."""
        loop.call_soon(self._take, step)
        self._expect(step, substitute)

    def end_round(self) -> None:
        """Cut the wait of the watching thread short, so that it can end if no try is open."""
        with self._lock:
            self._round_ended.set()
            self._round_ended = Event()

    def _expect(self, step: _Step, substitute: _Step) -> None:
        with self._lock:
            self._on_loop[step] = substitute
            was_watching, self._is_watching = self._is_watching, True
        if not was_watching:
            self._watch_again()

    def _take(self, step: _Step) -> None:
        with self._lock:
            if not self._on_loop.pop(step, None):
                return
        step()

    def _read(
        self, loop: asyncio.AbstractEventLoop, connection: Connection, request: Request, then: Then
    ) -> None:
        response = None
        try:
            loop.remove_reader(connection.fileno())
            response = self._transport.end(request)
        finally:  # Even Ctrl-C must not strand the request.
            then(response)

    def _watch_again(self) -> None:
        """Each round is a task of its own, so that the interpreter's exit waits for only one."""
        try:
            self._submit(self._watch)
        except RuntimeError:
            with self._lock:
                unwatched, self._is_watching = list(self._on_loop), False
            self._take_over(unwatched)

    def _watch(self) -> None:
        with self._lock:
            seen, ended = list(self._on_loop), self._round_ended
        ended.wait(self._patience)
        self._take_over(seen)
        with self._lock:
            self._is_watching = goes_on = bool(self._on_loop)
        if goes_on:
            self._watch_again()

    def _take_over(self, steps: list[_Step]) -> None:
        """Replace those steps that are still on their loops."""
        for step in steps:
            with self._lock:
                substitute = self._on_loop.pop(step, None)
            if substitute:
                substitute()


def _leave_to_thread(loop: asyncio.AbstractEventLoop, connection: Connection, then: Then) -> None:
    """Make a loop forget a connection when it next runs. No other socket gets its descriptor till then."""
    descriptor, reservation = connection.fileno(), connection.reserve_descriptor()

    def stop() -> None:
        with reservation:
            loop.remove_reader(descriptor)

    try:
        loop.call_soon_threadsafe(stop)
    except RuntimeError:  # The loop is closed.
        reservation.close()
    then(None)
