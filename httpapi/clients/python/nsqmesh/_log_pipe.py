"""The pipe through which a child, its threads and its forks send log records to the parent.

A record is cut into pieces that the system writes whole. So writers need no lock, which a fork or a signal
could find taken, and one that is killed damages no other's record.
"""

import itertools
import os
import select
import selectors
import struct
from collections.abc import Iterator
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


def read(pipe: int) -> Iterator[bytes]:
    """Yield each record until the last writer is gone, and then close the pipe."""
    pieces: dict[tuple[int, int], list[bytes]] = {}
    with open(pipe, "rb", buffering=0) as file, selectors.DefaultSelector() as selector:
        selector.register(file, selectors.EVENT_READ)  # Under gevent, a blocked read would stop all threads.
        while selector.select() and (header := file.read(_HEADER.size)):
            pid, number, size, is_last = _HEADER.unpack(header)
            pieces.setdefault((pid, number), []).append(file.read(size))
            if is_last:
                yield b"".join(pieces.pop((pid, number)))
