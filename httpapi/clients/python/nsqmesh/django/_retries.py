"""Lets one task give up sooner, or wait longer, than its queue's policy."""

from collections.abc import Callable
from datetime import timedelta
from typing import Any, Final, TypeVar

from .._framework import Retries

_Marked = TypeVar("_Marked")

# By the task's dotted path, which other decorators must keep anyway.
marks: Final[dict[str, Retries]] = {}


def retries(
    *,
    max_attempts: int | None = None,
    delay: float | timedelta | None = None,
    max_delay: float | timedelta | None = None,
) -> Callable[[_Marked], _Marked]:
    """Mark a task, above or below @task. Only a worker reads the mark, so a direct call is never repeated.

    Args:
        max_attempts: A failure in this attempt or a later one is final. The policy's own limit still holds.
        delay: The wait before a retry, unless the policy's is longer. Up to a fifth is added at random.
        max_delay: Makes `delay` double with each attempt, up to this.

    Raises:
        TypeError, ValueError: An argument is invalid.
    """
    asked = Retries.of(max_attempts, delay, max_delay)

    def mark(marked: _Marked) -> _Marked:
        task: Any = marked  # Another backend may have a class of its own for tasks.
        path = getattr(task, "module_path", None) or f"{task.__module__}.{task.__qualname__}"
        marks[path] = asked
        return marked

    return mark
