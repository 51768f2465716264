"""The retries of one kind of job, within its channel's policy."""

import random
from dataclasses import dataclass
from typing import Final, Self

from ._values import Duration, seconds

_JITTER: Final = 1.2

# A node cannot read a delay of several centuries, and allows at most this one.
_LONGEST_DELAY: Final = 366 * 86_400


@dataclass(frozen=True)
class Retries:
    """It judges only the failures that a worker sees. After a crash of the worker, the policy decides.

    The delay is in seconds, and doubles with each attempt up to `max_delay`.
    """

    max_attempts: int | None
    delay: float | None
    max_delay: float | None

    @classmethod
    def of(
        cls,
        max_attempts: int | None,
        delay: Duration | None,
        max_delay: Duration | None,
        *,
        delay_name: str = "delay",
    ) -> Self:
        """Check what a user has asked for. Raises TypeError or ValueError."""
        if max_attempts is not None and (type(max_attempts) is not int or max_attempts < 1):
            raise ValueError(f"max_attempts must be a whole number of at least 1, not {max_attempts!r}")
        first = None if delay is None else min(seconds(delay_name, delay), _LONGEST_DELAY)
        if max_delay is None:
            return cls(max_attempts, first, None)
        if not first:
            raise ValueError(f"max_{delay_name} needs a {delay_name} to begin with")
        last = seconds(f"max_{delay_name}", max_delay, least=first)
        return cls(max_attempts, first, min(last, _LONGEST_DELAY))

    def is_last(self, attempt: int) -> bool:
        return self.max_attempts is not None and attempt >= self.max_attempts

    def least_delay_after(self, attempt: int) -> float | None:
        if self.delay is None:
            return None
        return min(self.delay * 2.0 ** min(attempt - 1, 64), self.max_delay or self.delay)

    def delay_after(self, attempt: int) -> float | None:
        """Delays vary, so that jobs which have failed together do not all return together."""
        least = self.least_delay_after(attempt)
        return least and least * random.uniform(1, _JITTER)
