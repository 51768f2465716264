"""The message that asks for a call of a task. Other programs and schedules may publish one too."""

import re
from datetime import UTC, datetime
from typing import Any, Final

from .. import Job, Reject
from ._record import Record, to_json
from ._tasks import normalize_json

# Where a message has the id of its result.
ID_FIELD: Final = "/id"


def is_result_id(value: object) -> bool:
    """Only ids like those of `enqueue` name a result. Others, such as "cart-17", may be used again."""
    return isinstance(value, str) and re.fullmatch("[0-9a-f]{32}", value) is not None


def message_of(record: Record) -> bytes:
    """Raises TypeError or ValueError if the arguments are not JSON."""
    body = {"task": record.task, "args": record.args, "kwargs": record.kwargs, "id": record.id}
    return to_json(body | {"run_after": record.run_after} if record.run_after else body)


def record_of(job: Job, queue: str) -> Record:
    """Return the call that a job asks for. If it names no result, it has the job's id. Raises Reject."""
    try:
        body = normalize_json(job.json())
        to_json(body)  # Python's parser accepts NaN, which no record can hold.
        if not isinstance(body, dict) or not isinstance(body.get("task"), str):
            raise ValueError('it must be a JSON object with a dotted path in "task"')
        tick = _optional(body, "at", str)  # All ticks of a schedule's entry have the same id, if any.
        return Record(
            id=body["id"] if is_result_id(body.get("id")) and not tick else job.id,
            task=body["task"],
            queue=queue,
            args=_optional(body, "args", list),
            kwargs=_optional(body, "kwargs", dict),
            enqueued_at=(datetime.fromisoformat(tick).astimezone(UTC) if tick else job.timestamp).timestamp(),
            run_after=_time_of(body.get("run_after")),
        )
    except (ValueError, OverflowError, RecursionError) as error:
        raise Reject(f"this message is no Django task: {error}") from None


def _time_of(value: object) -> float | None:
    """Return seconds since 1970. Another publisher may mean something else by that field."""
    return value if isinstance(value, int | float) and 0 < value < 2**32 else None


def _optional(body: dict[str, Any], name: str, kind: type) -> Any:
    if (value := body.get(name)) is None:
        return kind()
    if not isinstance(value, kind):
        raise ValueError(f'"{name}" must be a {kind.__name__}')
    return value
