"""Describes a handler's exception for the mesh: as a short error, and as a whole trace."""

import os
import traceback
from typing import Final

from ._errors import verdict_of

# The short error travels in the URL, where it can triple. nginx takes URLs of up to 8 KiB.
_MAX_ERROR_BYTES: Final = 2000
_MAX_CAUSE_LENGTH: Final = 600

# A node keeps less than this, from the beginning and the end.
_MAX_TRACE_LENGTH: Final = 32_000

_OWN_FOLDER: Final = os.path.dirname(__file__)


def short_error(error: BaseException) -> str:
    """Return one line with all causes, and then their frames.

    Both begin with the innermost, because lists of errors show only the first 256 bytes.
    """
    try:
        causes = causes_of(error)
        lines = ["; then ".join(map(_summary, causes))]
        for cause in causes:
            if not _is_deliberate(cause):
                lines += reversed(_frames(cause))
    except BaseException:  # An exception that cannot be examined must not leave its job unanswered.
        lines = [type(error).__name__]
    return _to_utf8("\n".join(lines))[:_MAX_ERROR_BYTES].decode(errors="ignore")


def whole_trace(error: BaseException) -> bytes:
    """Return the traceback as Python prints it."""
    try:
        text = "".join(traceback.format_exception(error)).rstrip()
    except BaseException:  # Early releases of Python 3.11 fail if its __getattr__ raises KeyError.
        text = short_error(error)
    if len(text) > _MAX_TRACE_LENGTH:
        half = _MAX_TRACE_LENGTH // 2
        text = f"{text[:half]}\n...\n{text[-half:]}"
    return _to_utf8(text)


def causes_of(error: BaseException | None) -> list[BaseException]:
    """Return an exception and those that led to it, the innermost first."""
    chain: dict[int, BaseException] = {}
    while error is not None and id(error) not in chain:
        chain[id(error)] = error
        if isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        else:
            error = error.__cause__ if error.__suppress_context__ else error.__context__
    return list(reversed(chain.values()))


def _summary(error: BaseException) -> str:
    name = type(error).__name__
    try:
        text = " ".join(str(error)[:_MAX_CAUSE_LENGTH].split())
    except Exception:  # Its __str__ is broken.
        return name
    if _is_deliberate(error):
        return text or name
    return f"{name}: {text}" if text else name


def _is_deliberate(error: BaseException) -> bool:
    """Report whether a handler has chosen the outcome, so that its reason says all."""
    return verdict_of(error) in ("Retry", "Reject")


def _frames(error: BaseException) -> list[str]:
    return [
        f'  File "{frame.f_code.co_filename}", line {line}, in {frame.f_code.co_name}'
        for frame, line in traceback.walk_tb(error.__traceback__)
        if os.path.dirname(frame.f_code.co_filename) != _OWN_FOLDER
    ]


def _to_utf8(text: str) -> bytes:
    return text.encode(errors="backslashreplace")
