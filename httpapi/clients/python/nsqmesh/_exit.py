"""Ends a process that its stuck threads or its blocked event loop would keep alive."""

import os
import sys
from contextlib import suppress
from typing import NoReturn

from . import _log as log


def exit_by_force() -> NoReturn:
    """Exit with status 1, and keep what the program has printed. No exit handler runs, as any could hang."""
    log.aside(_flush)  # A stuck handler may hold a stream's lock.
    os._exit(1)


def _flush() -> None:
    for stream in sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__:
        with suppress(Exception):  # It is closed.
            if stream:
                stream.flush()
