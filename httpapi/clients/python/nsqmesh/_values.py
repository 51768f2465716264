"""Converts the durations and bodies that callers pass."""

import json
import math
from datetime import date, time, timedelta
from decimal import Decimal
from typing import Final, TypeAlias
from uuid import UUID

Duration: TypeAlias = float | timedelta
JobId: TypeAlias = str | int | UUID | Decimal | date | time

# Locks and sockets raise OverflowError for a wait much longer than these 23 days.
_LONGEST_WAIT: Final = 2_000_000


def seconds(name: str, value: Duration, least: float = 0) -> float:
    """Return the option `name` in seconds, or raise TypeError or ValueError."""
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if not isinstance(value, int | float):
        raise TypeError(f"{name} must be a number of seconds or a timedelta, not {value!r}")
    if not least <= value < math.inf:
        raise ValueError(f"{name} must be finite and at least {least:g} s, not {value!r}")
    return value


def timer_seconds(name: str, value: Duration, least: float = 0) -> float:
    """Is like `seconds`, for a duration that a thread or socket waits."""
    return min(seconds(name, value, least), _LONGEST_WAIT)


def milliseconds(duration: float) -> int:
    """Convert seconds, and round up so that no job is due early."""
    return math.ceil(duration * 1000)


def encode(body: object) -> bytes:
    """Return bytes as they are, text as UTF-8, and anything else as JSON."""
    if isinstance(body, bytes | bytearray | memoryview):
        return bytes(body)
    if isinstance(body, str):
        return body.encode()
    return _JSON.encode(body).encode()


def id_text(job_id: JobId) -> str:
    """Spell a job's id as `encode` does inside JSON, or raise TypeError."""
    if isinstance(job_id, str):
        return str.__str__(job_id)  # For a member of an Enum, str() would give its name instead of its value.
    return _JSON.encode(job_id) if isinstance(job_id, int | float) else str(_JSON.default(job_id))


class _Encoder(json.JSONEncoder):
    def default(self, o: object) -> object:
        try:
            return super().default(o)  # Some programs patch this method, and keep their own spelling.
        except TypeError:
            if isinstance(o, UUID | Decimal):
                return str(o)
            if isinstance(o, date | time):
                return o.isoformat()
            raise


# NaN is not JSON, so workers in other languages could not read it.
_JSON: Final = _Encoder(allow_nan=False, ensure_ascii=False, separators=(",", ":"))
