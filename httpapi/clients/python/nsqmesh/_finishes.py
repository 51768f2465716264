"""Sends a worker's finishes, which also ask for the next jobs."""

import os
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from queue import Empty, SimpleQueue
from threading import Event
from time import monotonic, sleep
from typing import Final, TypeAlias

from ._answer import NEXT_WAIT, batches
from ._delivery import Delivery
from ._places import Places

# A finish that waits for jobs may hold others up for this many times the median of the latest finishes,
# and at least for these seconds. If each went at once, each would leave its place to a poll.
_PATIENCE: Final = 3
_LEAST_PATIENCE: Final = 0.002
_TIMES_KEPT: Final = 15

# Finishes some jobs, asks for a number of others, and returns those that have come.
Send: TypeAlias = Callable[[list[Delivery], int], list[Delivery]]


class Finishes:
    """One request is under way at a time, and the finishes that gather meanwhile share the next.

    That request may be waiting for a job that only a finish behind it can free, as the next of a key.
    So once it takes unusually long, those overtake it on a second connection, and ask for no jobs.
    """

    def __init__(self, places: Places, send: Send, start_handlers: Callable[[list[Delivery]], None]) -> None:
        self._places = places
        self._send = send
        self._start_handlers = start_handlers
        self._pid = os.getpid()
        self._line: SimpleQueue[Delivery | None] = SimpleQueue()  # None only wakes its thread.
        self._times = deque([NEXT_WAIT], _TIMES_KEPT)
        self._asking_since: float | None = None
        self._is_line_held_up = Event()
        self._is_closed = False

    def loops(self) -> dict[str, Callable[[], None]]:
        """Return the loops that each need a thread until `close`, by name."""
        if self._places.count == 1:
            return {"finish": self._keep_sending}
        return {"finish": self._keep_sending, "overtake": self._keep_overtaking}

    def put(self, delivery: Delivery) -> None:
        """Queue a finish. The thread of a worker's only handler sends it itself, as it would only wait."""
        if self._places.count == 1 and not delivery.is_on_loop and os.getpid() == self._pid:
            self._finish_and_ask([delivery])
            return
        self._line.put(delivery)
        if self._asking_since is not None and not self._is_line_held_up.is_set():
            self._is_line_held_up.set()

    def close(self) -> None:
        self._is_closed = True
        self._line.put(None)
        self._is_line_held_up.set()

    def _keep_sending(self) -> None:
        while not self._is_closed and (first := self._line.get()):
            for batch in batches([first, *self._take_line()]):
                self._finish_and_ask(batch)

    def _finish_and_ask(self, batch: list[Delivery]) -> None:
        if wanted := self._places.for_finish(len(batch)):
            self._asking_since = monotonic()
            if not self._line.empty():
                self._is_line_held_up.set()
        arrived = self._finish(batch, wanted)
        self._asking_since = None
        if arrived:
            self._start_handlers(arrived)

    def _keep_overtaking(self) -> None:
        while not self._is_closed and self._is_line_held_up.wait():
            self._is_line_held_up.clear()
            while (since := self._asking_since) is not None and not (self._line.empty() or self._is_closed):
                if (left := since + self._patience() - monotonic()) > 0:
                    sleep(min(left, NEXT_WAIT))
                    continue
                for batch in batches(self._take_line()):
                    self._finish(batch, 0)

    def _finish(self, batch: list[Delivery], wanted: int) -> list[Delivery]:
        began = monotonic()
        arrived = self._send(batch, wanted)
        self._times.append(monotonic() - began)
        return arrived

    def _patience(self) -> float:
        times = sorted(self._times.copy())
        return max(_PATIENCE * times[(len(times) - 1) // 2], _LEAST_PATIENCE)

    def _take_line(self) -> list[Delivery]:
        taken = []
        with suppress(Empty):  # The other thread has taken the rest.
            for _ in range(self._line.qsize()):
                taken.append(self._line.get_nowait())
        if None in taken:
            self._line.put(None)
        return [delivery for delivery in taken if delivery]
