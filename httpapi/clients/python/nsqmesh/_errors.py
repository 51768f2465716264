"""The error of a request, and the exceptions by which a handler says what becomes of its job."""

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

    delay: float | None = None  # A subclass may skip the constructor.

    def __init__(self, reason: str = "", delay: Duration | None = None) -> None:
        super().__init__(reason)
        self.reason = reason
        self.delay = None if delay is None else seconds("delay", delay)


class Reject(Exception):
    """Raise this in a handler to give the job up without a retry.

    It becomes a dead letter, or is dropped if the policy has no dead-letter-topic.
    """

    def __init__(self, reason: str = "") -> None:
        super().__init__(reason)
        self.reason = reason


class Postpone(Exception):
    """Raise this in a handler to run the job again after `delay`, without using up an attempt.

    An invalid delay raises TypeError or ValueError.
    """

    def __init__(self, delay: Duration) -> None:
        super().__init__(delay)
        self.delay = seconds("delay", delay)
