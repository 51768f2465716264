"""Finds what tasks ask for with @retries, but cannot get under their queue's policy."""

import re
from collections.abc import Iterator, Mapping
from typing import Final

from .._framework import Retries
from ._declared import task_named
from ._retries import marks

# A node lists a duration as Go writes it.
_PART: Final = re.compile(r"([\d.]+)([^\d.]+)")
_SECONDS: Final = {"ms": 0.001, "s": 1, "m": 60, "h": 3600}

_DEFAULT_MAX_DEFER: Final = 3600

# By this attempt, every delay has stopped doubling.
_LAST_DOUBLING: Final = 64


def idle_marks() -> list[str]:
    return [
        f"@retries does nothing for {path}, which is not a task" for path in marks if not task_named(path)
    ]


def overruled(queue: str, policy: Mapping[str, str]) -> Iterator[str]:
    for path, asked in marks.items():
        if (task := task_named(path)) and task.queue_name == queue:
            yield from (f"{path} asks for {conflict}" for conflict in _conflicts(asked, policy))


def _conflicts(asked: Retries, policy: Mapping[str, str]) -> Iterator[str]:
    allowed = int(limit) if (limit := policy.get("max-attempts", "")).isdigit() else 0
    if asked.max_attempts and 0 < allowed < asked.max_attempts:
        yield f"{asked.max_attempts} attempts, but max-attempts is {allowed}"

    attempts = min(count for count in (asked.max_attempts, allowed, _LAST_DOUBLING) if count)
    delays = {n: delay for n in range(1, attempts) if (delay := asked.least_delay_after(n)) is not None}
    first, _, longest = policy.get("retry-delay", "").partition("..")
    least = Retries(None, _seconds_of(first), _seconds_of(longest))
    for attempt, delay in delays.items():
        if delay < (floor := least.least_delay_after(attempt) or 0):
            yield f"a delay of {delay:g} s after attempt {attempt}, but retry-delay is then {floor:g} s"
            break

    ceiling = _seconds_of(policy.get("max-defer", ""))
    if (delay := max(delays.values(), default=0)) > (ceiling or _DEFAULT_MAX_DEFER):
        limit = f"max-defer is {ceiling:g} s" if ceiling else "without max-defer, nodes usually allow an hour"
        yield f"a delay of {delay:g} s, but {limit}"


def _seconds_of(duration: str) -> float:
    return sum(float(number) * _SECONDS.get(unit, 0) for number, unit in _PART.findall(duration))
