"""The messages between a worker and its child process.

Only the handler is pickled as it is. All else crosses as plain values, so no exception can fail to arrive.
Log records have a pipe of their own.
"""

import pickle
import traceback
from contextlib import suppress
from dataclasses import replace
from threading import Event
from typing import Any, Final, NamedTuple

from ._failures import Failure
from ._stacks import Place, traceback_at
from ._traces import causes_of, whole_trace

HEADER_BYTES: Final = 8

# Is set while this process is a child that imports its handler.
importing: Final = Event()

# These bound what the parent logs. The mesh gets the trace that the child has made.
_MAX_CAUSES: Final = 10
_MAX_FRAMES: Final = 100
_MAX_TEXT: Final = 10_000


def pack(message: object) -> bytes:
    body = pickle.dumps(message)
    return len(body).to_bytes(HEADER_BYTES) + body


class LogSettings(NamedTuple):
    """What a child must know of its parent's logging, in order to make the same records."""

    root_level: int
    levels: dict[str, int]
    captures_warnings: bool


class Greeting(NamedTuple):
    """The parent's first message. The child replies with an Ended, once it has imported the handler."""

    argv: list[str]
    pickled_handler: bytes
    logs: LogSettings
    measures_memory: bool


class Notice(NamedTuple):
    """Tells a child, beside its link, what has become of the job with a number."""

    number: int
    is_interrupted: bool
    is_lost: bool


class Cause(NamedTuple):
    """Describes an exception, without those that have led to it."""

    module: str
    name: str
    text: str
    notes: list[str]
    places: list[Place]


class Report(NamedTuple):
    """A failure whose exception is described, from its innermost cause on. A framework sends it to decide."""

    without_error: Failure
    causes: list[Cause]

    def failure(self) -> Failure:
        return replace(self.without_error, error=error_from(self.causes) or Exception())


class Ended(NamedTuple):
    """Says that a handler has returned or raised. A child that `is_spent` should get no further job.

    If jobs have worn it out, `wear` says how.
    """

    report: Report | None
    has_told_loss: bool = False
    has_told_interruption: bool = False
    megabytes: float = 0
    is_spent: bool = False
    wear: str = ""


def report_of(failure: Failure) -> Report:
    return Report(replace(failure, error=Exception()), described_chain(failure.error))


def described_chain(error: BaseException) -> list[Cause]:
    causes = [error]
    with suppress(Exception):
        causes = causes_of(error)[-_MAX_CAUSES:]
    return list(map(_described, causes))


def error_from(causes: list[Cause]) -> Exception | None:
    """It has the names, texts and frames of the child's, for the parent's log and for Sentry."""
    error = None
    for cause in causes:
        inner, error = error, type(cause.name, (Exception,), {"__module__": cause.module})(cause.text)
        error.__cause__, error.__traceback__ = inner, traceback_at(cause.places)
        if cause.notes:
            error.__notes__ = cause.notes
    return error


def _described(error: Any) -> Cause:
    text, notes = "", []
    with suppress(Exception):  # Its class may be broken in any way.
        text = str(error)[:_MAX_TEXT]
        notes = [str(note)[:_MAX_TEXT] for note in vars(error).get("__notes__", ())]
        if isinstance(error, BaseExceptionGroup):  # Its first member counts as its cause.
            notes += (whole_trace(one).decode() for one in error.exceptions[1:_MAX_CAUSES])
    places = [
        Place(frame.f_code.co_filename, line or 0, frame.f_code.co_name, str(frame.f_globals.get("__name__")))
        for frame, line in traceback.walk_tb(error.__traceback__)
    ]
    return Cause(str(type(error).__module__), type(error).__name__, text, notes, places[::-1][:_MAX_FRAMES])
