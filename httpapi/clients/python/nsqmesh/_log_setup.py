"""Lets a child process log as its parent does, although it never runs the main script."""

import logging
import pickle
import sys
from contextlib import suppress
from typing import NamedTuple


class LogSetup(NamedTuple):
    """The levels of the parent's loggers, and the stream and the pickled style of its first handler."""

    levels: dict[str, int]
    is_stdout: bool
    style: bytes

    def apply(self) -> None:
        """Do nothing if the handler's import has set logging up."""
        if logging.root.handlers:
            return
        handler = logging.StreamHandler(sys.stdout if self.is_stdout else sys.stderr)
        with suppress(Exception):  # The formatter or a filter is in the main script.
            handler.formatter, handler.filters, handler.level = pickle.loads(self.style)
        logging.root.addHandler(handler)
        for name, level in self.levels.items():
            logging.getLogger(name).setLevel(level)


def present_log_setup() -> LogSetup | None:
    if not logging.root.handlers:
        return None
    first, style = logging.root.handlers[0], b""
    with suppress(Exception):
        style = pickle.dumps((first.formatter, first.filters, first.level))
    loggers = logging.root.manager.loggerDict.copy()
    levels = {name: level for name, logger in loggers.items() if (level := getattr(logger, "level", 0))}
    return LogSetup({"": logging.root.level, **levels}, getattr(first, "stream", None) is sys.stdout, style)
