"""Finds what tasks ask for with @retries, but cannot get under their queue's policy."""

from collections.abc import Iterator
from typing import Final

from .._framework import Retries
from .._tasks._policy import Policy, seconds_of
from ._declared import task_named
from ._retries import marks

# The default of a node's --max-req-timeout, which it does not tell.
_USUAL_DELAY: Final = 3600

# By this attempt, every delay has stopped doubling.
_LAST_DOUBLING: Final = 64


def idle_marks() -> list[str]:
    return [
        f"@retries does nothing for {path}, which is not a task" for path in marks if not task_named(path)
    ]


def overruled(queue: str, policy: Policy) -> Iterator[str]:
    for path, asked in marks.items():
        if (task := task_named(path)) and task.queue_name == queue:
            yield from (f"{path} asks for {conflict}" for conflict in _conflicts(asked, policy))


def _conflicts(asked: Retries, policy: Policy) -> Iterator[str]:
    allowed = int(policy.get("max-attempts") or 0)
    if asked.max_attempts and 0 < allowed < asked.max_attempts:
        yield f"{asked.max_attempts} attempts, but max-attempts is {allowed}"

    attempts = min(count for count in (asked.max_attempts, allowed, _LAST_DOUBLING) if count)
    delays = {n: delay for n in range(1, attempts) if (delay := asked.least_delay_after(n)) is not None}
    first, _, longest = policy.get("retry-delay").partition("..")
    least = Retries(None, seconds_of(first), seconds_of(longest))
    for attempt, delay in delays.items():
        if delay < (floor := least.least_delay_after(attempt) or 0):
            yield f"a delay of {delay:g} s after attempt {attempt}, but retry-delay is then {floor:g} s"
            break

    if obstacle := _obstacle_to(delay := max(delays.values(), default=0), policy):
        yield f"a delay of {delay:g} s, but {obstacle}"


def _obstacle_to(delay: float, policy: Policy) -> str | None:
    if 0 < (limit := seconds_of(policy.get("max-defer"))) < delay:
        return f"max-defer is {limit:g} s"
    if delay > _USUAL_DELAY and not policy.is_stored():
        return "for a topic in memory, nodes usually allow an hour"
    if delay > _USUAL_DELAY and not (limit or policy.has_defaults):
        return "without max-defer, nodes of 1.2 usually allow an hour"
    return None
