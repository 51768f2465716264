"""Converts the durations and bodies that callers pass."""

import json
import math
from datetime import timedelta
from typing import TypeAlias

Duration: TypeAlias = float | timedelta


def seconds(name: str, value: Duration, least: float = 0) -> float:
    """Return the option `name` in seconds, or raise TypeError or ValueError."""
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if not isinstance(value, int | float):
        raise TypeError(f"{name} must be a number of seconds or a timedelta, not {value!r}")
    if not least <= value < math.inf:
        raise ValueError(f"{name} must be finite and at least {least:g} s, not {value!r}")
    return value


def milliseconds(duration: float) -> int:
    """Convert seconds, and round up so that no job is due early."""
    return math.ceil(duration * 1000)


def encode(body: object) -> bytes:
    """Return bytes as they are, text as UTF-8, and anything else as JSON."""
    if isinstance(body, bytes | bytearray | memoryview):
        return bytes(body)
    if isinstance(body, str):
        return body.encode()
    # NaN is not JSON, so workers in other languages could not read it.
    return json.dumps(body, allow_nan=False, ensure_ascii=False, separators=(",", ":")).encode()
