"""The state of one call of a task, as it is stored."""

import json
import traceback
from concurrent.futures import CancelledError
from dataclasses import dataclass, field, replace
from typing import Any, Final, Literal, Self

# A task may be retried forever, so a record keeps the errors and workers of only the latest attempts.
_MAX_HISTORY: Final = 10
_MAX_TRACEBACK: Final = 16_000
_SHORT_TRACEBACK: Final = 500

# A node counts attempts in 16 bits.
_MAX_ATTEMPTS: Final = 65_535

# Any time zone can show the times before this one, which is in the year 6325.
_LAST_TIME: Final = 2**37

_JSON: Final = json.JSONEncoder(allow_nan=False, ensure_ascii=False, separators=(",", ":"))

_NO_OUTCOME: Final = (
    "builtins.RuntimeError",
    "RuntimeError: the attempt left no outcome, as after a crash of its worker or its time limit\n",
)

_VANISHED: Final = (
    "builtins.RuntimeError",
    "RuntimeError: the task has left its queue without an outcome, as after a cancel or a drop\n",
)


@dataclass(kw_only=True)
class Record:
    """Times are seconds since 1970, so that processes with different time zones agree on them.

    Attributes:
        task: The task's name, which in Django is its dotted path.
        args, kwargs: None if they were left out to make the record fit into a message.
        published_at: When a node accepted the message of the latest attempt. A send-back makes a new one.
        overdue_at: When the latest attempt reaches its time limit, if its worker has named one.
        errors: The dotted path of each exception's class, and its traceback.
        joined: The id of the call that runs instead of this one, in a unique queue.
    """

    id: str
    task: str
    queue: str
    args: list[Any] | None
    kwargs: dict[str, Any] | None
    status: Literal["READY", "RUNNING", "FAILED", "SUCCESSFUL"] = "READY"
    return_value: Any = None
    enqueued_at: float
    run_after: float | None = None
    published_at: float | None = None
    started_at: float | None = None
    last_attempted_at: float | None = None
    overdue_at: float | None = None
    finished_at: float | None = None
    attempts: int = 0
    workers: list[str] = field(default_factory=list)
    errors: list[tuple[str, str]] = field(default_factory=list)
    joined: str | None = None

    @classmethod
    def decode(cls, body: bytes, id: str) -> Self:
        """Fields of later releases are ignored. Raises some exception unless the body is a record."""
        stored = json.loads(body)
        known: dict[str, Any] = {name: stored[name] for name in cls.__dataclass_fields__ if name in stored}
        known["id"] = id
        record = cls(**known)
        record._check()
        return record

    def encode(self, key: str) -> bytes:
        """Return a message whose id is `key`. Raises ValueError if the return value is not JSON."""
        return to_json(vars(self) | {"id": key})

    def describe(self) -> str:
        """Any publisher can choose the task's path, so it is cut and quoted."""
        return f"task {self.task!r:.200} with the id {self.id}"

    def shortened(self) -> Self:
        errors = [(path, trace[-_SHORT_TRACEBACK:]) for path, trace in self.errors]
        return replace(self, args=None, kwargs=None, errors=errors)

    def is_same_call(self, other: Self) -> bool:
        has_same_arguments = self.args is None or (self.args, self.kwargs) == (other.args, other.kwargs)
        return self.task == other.task and has_same_arguments

    def begin_attempt(self, number: int, worker: str, now: float) -> None:
        if self.status == "RUNNING" and number != self.attempts:
            self._add_error(_NO_OUTCOME)
        self.workers = [*self.worker_ids(number - 1), worker][-_MAX_HISTORY:]
        self.status, self.attempts, self.finished_at = "RUNNING", number, None
        self.started_at, self.last_attempted_at = self.started_at or now, now

    def as_success(self, value: Any, now: float) -> Self:
        success = object.__new__(type(self))  # With so many fields, `replace` would take ten times as long.
        vars(success).update(vars(self), status="SUCCESSFUL", return_value=value, finished_at=now)
        return success

    def add_exception(self, error: BaseException) -> None:
        trace = "".join(traceback.format_exception(error))
        if len(trace) > _MAX_TRACEBACK:
            trace = f"{trace[: _MAX_TRACEBACK // 2]}\n...\n{trace[-_MAX_TRACEBACK // 2 :]}"
        self._add_error((f"{type(error).__module__}.{type(error).__qualname__}", trace))

    def add_cancellation(self) -> None:
        self.add_exception(CancelledError("the task was cancelled"))

    def fail_as_dead_letter(self, ended_at: float) -> None:
        if self.status == "RUNNING" or not self.errors:
            self._add_error(_NO_OUTCOME)
        self.status, self.finished_at = "FAILED", ended_at

    def fail_as_vanished(self, ended_at: float) -> None:
        self._add_error(_VANISHED)
        self.status, self.finished_at = "FAILED", ended_at

    def _check(self) -> None:
        """Whoever may publish could have written the record, which must not keep a task from running."""
        to_json(vars(self))
        for name in _TIMES:
            if (value := getattr(self, name)) is not None and not 0 <= value < _LAST_TIME:
                raise ValueError(f"{name} is no time")
        texts = [self.task, self.queue, self.joined or "", *self.workers]
        texts += (path + trace for path, trace in self.errors)
        if self.status not in ("READY", "RUNNING", "FAILED", "SUCCESSFUL"):
            raise ValueError("the status is unknown")
        is_count = type(self.attempts) is int and 0 <= self.attempts <= _MAX_ATTEMPTS
        if not (is_count and type(self.workers) is list and all(isinstance(text, str) for text in texts)):
            raise ValueError("a field has the wrong type")

    def _add_error(self, error: tuple[str, str]) -> None:
        self.errors = [*self.errors, error][-_MAX_HISTORY:]

    def worker_ids(self, count: int) -> list[str]:
        """Return a worker for each of the first `count` attempts, since Django counts attempts by those."""
        known = ["unknown"] * (self.attempts - len(self.workers)) + self.workers
        return (known + ["unknown"] * count)[:count]


_TIMES: Final = [name for name in Record.__dataclass_fields__ if name.endswith(("_at", "_after"))]


def to_json(value: object) -> bytes:
    """Raises TypeError or ValueError. The escape of a lone surrogate is the same in Python and JSON."""
    return _JSON.encode(value).encode(errors="backslashreplace")
