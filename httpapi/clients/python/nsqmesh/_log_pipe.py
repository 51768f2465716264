"""The pipe through which a child, its threads and its forks send log records to the parent.

A record is cut into pieces that the system writes whole. So writers need no lock, which a fork or a signal
could find taken, and one that is killed damages no other's record.
"""

import fcntl
import itertools
import os
import select
import selectors
import struct
import sys
import termios
from collections.abc import Callable
from contextlib import suppress
from threading import Condition, Thread
from typing import Final

# The writer's process, its number for the record, the size of the piece, and whether that is the last.
_HEADER: Final = struct.Struct("=IQH?")
_PIECE: Final = select.PIPE_BUF - _HEADER.size

_numbers: Final = itertools.count()


def write(pipe: int, record: bytes) -> None:
    """Blocks while the parent is a full pipe behind. What is written outlasts a crash."""
    pid, number = os.getpid(), next(_numbers)
    for start in range(0, len(record), _PIECE):
        piece = record[start : start + _PIECE]
        os.write(pipe, _HEADER.pack(pid, number, len(piece), start + _PIECE >= len(record)) + piece)


def open_pipe(handle: Callable[[bytes], None]) -> tuple["Reader", int]:
    """Return the reader of a new pipe, and the end to write to, which the caller must close."""
    reading, writing = os.pipe()
    try:
        return Reader(reading, handle), writing
    except BaseException:
        os.close(reading)
        os.close(writing)
        raise


class Reader:
    """Calls `handle` with each record, until the last writer is gone. It then closes the pipe.

    It has a thread of its own, so that a slow log handler cannot hold up a time limit.
    """

    def __init__(self, pipe: int, handle: Callable[[bytes], None]) -> None:
        self._pipe = pipe
        self._handle = handle
        self._unfinished: dict[tuple[int, int], bytearray] = {}
        self._changed = Condition()  # It guards the three fields below, and reads from the pipe.
        self._read = self._handled = 0
        self._has_ended = False
        os.set_blocking(pipe, False)
        self._selector = (
            selectors.DefaultSelector()
        )  # Under gevent, a read that blocks would stop all threads.
        self._selector.register(pipe, selectors.EVENT_READ)
        Thread(target=self._keep_reading, name="nsqmesh child's log", daemon=True).start()

    def catch_up(self, gives_up: Callable[[], bool]) -> None:
        """Wait until all that has been written so far is handled."""
        with self._changed:
            if self._has_ended:
                return
            unread = int.from_bytes(fcntl.ioctl(self._pipe, termios.FIONREAD, bytes(4)), sys.byteorder)
            written = self._read + unread
            while self._handled < written and not gives_up():
                self._changed.wait(0.1)

    def await_end(self, seconds: float) -> None:
        with self._changed:
            self._changed.wait_for(lambda: self._has_ended, seconds)

    def _keep_reading(self) -> None:
        received = bytearray()
        try:
            while data := self._receive():
                received += data
                while (record := self._take_record(received)) is not None:
                    self._handle(record)
                with self._changed:
                    self._handled = self._read
                    self._changed.notify_all()
        finally:
            with self._changed:
                self._selector.close()
                os.close(self._pipe)
                self._has_ended, self._handled = True, sys.maxsize
                self._changed.notify_all()

    def _receive(self) -> bytes:
        while True:
            self._selector.select()
            with self._changed, suppress(BlockingIOError):
                data = os.read(self._pipe, 65_536)
                self._read += len(data)
                return data

    def _take_record(self, received: bytearray) -> bytes | None:
        while len(received) >= _HEADER.size:
            pid, number, size, is_last = _HEADER.unpack_from(received)
            if len(received) < (end := _HEADER.size + size):
                break
            self._unfinished.setdefault((pid, number), bytearray()).extend(received[_HEADER.size : end])
            del received[:end]
            if is_last:
                return bytes(self._unfinished.pop((pid, number)))
        return None
