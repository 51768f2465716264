"""The error of a request, and the exceptions by which a handler says what becomes of its job."""

import warnings
from datetime import timedelta

from ._values import Duration, seconds


class RequestError(Exception):
    """A node has refused a request, or no node has carried it out in time.

    Attributes:
        code: The node's error code, such as "INVALID_TOPIC", or None if no node gave one.
        status: The HTTP status, or None if there was no response.
        unconfirmed: Whether some try may have taken effect all the same.
    """

    def __init__(
        self,
        message: str,
        /,
        *,
        code: str | None = None,
        status: int | None = None,
        unconfirmed: bool = False,
    ) -> None:
        super().__init__(message)
        self.code = code
        self.status = status
        self.unconfirmed = unconfirmed


class Retry(Exception):
    """Raise this in a handler to fail the job, and to choose when it runs again.

    The job waits for `delay` or the policy's retry-delay, whichever is longer.
    An invalid delay raises TypeError or ValueError.
    """

    _nsqmesh_verdict = "Retry"
    delay: float | None = None  # A subclass may skip the constructor.

    def __init__(self, reason: str = "", delay: Duration | None = None) -> None:
        if delay is None and isinstance(reason, int | float | timedelta):
            warnings.warn(f"{reason!r} is Retry's reason; for a delay, write Retry(delay=...)", stacklevel=2)
        super().__init__(reason)
        self.reason = reason
        self.delay = None if delay is None else seconds("delay", delay)


class Reject(Exception):
    """Raise this in a handler to give the job up without a retry.

    It becomes a dead letter, in nsqmesh_dead unless the policy's dead-letter-topic says otherwise.
    """

    _nsqmesh_verdict = "Reject"

    def __init__(self, reason: str = "") -> None:
        super().__init__(reason)
        self.reason = reason


class Postpone(Exception):
    """Raise this in a handler to run the job again after `delay`, without using up an attempt.

    An invalid delay raises TypeError or ValueError.
    """

    _nsqmesh_verdict = "Postpone"

    def __init__(self, delay: Duration) -> None:
        super().__init__(delay)
        self.delay = seconds("delay", delay)


def verdict_of(error: BaseException) -> str | None:
    """Return "Retry", "Reject" or "Postpone" for an exception of that class, and otherwise None.

    A handler may have its own copy of this package, so isinstance would not do.
    """
    for kind in type(error).__mro__:
        if verdict := vars(kind).get("_nsqmesh_verdict"):
            return str(verdict)
    return None
