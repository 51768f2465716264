"""What a worker tells the mesh about its jobs."""

from dataclasses import dataclass
from typing import Final

from ._errors import Postpone, Reject, Retry
from ._request import Request
from ._traces import short_error, whole_trace
from ._values import milliseconds

# A node takes this number of receipts in a request, and gives out as many for a poll.
MAX_BATCH: Final = 1000


@dataclass(frozen=True, eq=False)
class Answer:
    """A route that takes receipts, with its arguments. Jobs with the same instance can share a request."""

    route: str
    delay: float | None = None
    error: str = ""
    trace: bytes = b""
    timeout: float | None = None

    def request(self, receipts: list[str]) -> Request:
        """Return a request that tries each node once. Its result lists the stale receipts."""
        query: dict[str, str | int] = {}
        if self.delay is not None:
            query["delay"] = f"{milliseconds(self.delay)}ms"
        if self.error:
            query["error"] = self.error
        if self.trace:
            query |= {"receipt": " ".join(receipts), "body": "trace"}
        body = self.trace or "\n".join(receipts).encode()
        return Request(
            self.route, query, body, result_field="stale", timeout=self.timeout, retry_for=0, idempotent=True
        )


FINISH: Final = Answer("finish")
TOUCH: Final = Answer("touch")

# A stop has only five seconds for this answer, and a frozen node must not use them up.
GIVE_BACK: Final = Answer("postpone", delay=0, timeout=1.5)


def answer_to(error: BaseException) -> Answer:
    """Return the answer for a job whose handler has raised an exception."""
    if isinstance(error, Postpone) and hasattr(error, "delay"):  # A subclass may skip the constructor.
        return Answer("postpone", error.delay)
    route = "reject" if isinstance(error, Reject) else "fail"
    delay = error.delay if isinstance(error, Retry) else None
    return Answer(route, delay, short_error(error), whole_trace(error))
