"""The message that asks for a call of a task. Other programs and schedules may publish one too."""

import math
import re
import struct
from dataclasses import dataclass, field
from datetime import UTC, datetime
from hashlib import sha256
from typing import Any, Final

from .._errors import Reject
from .._job import Job
from ._record import Record, to_json

# Where a message has the id of its call.
ID_FIELD: Final = "/id"

_CALL_ID: Final = re.compile("[0-9a-f]{32}")


@dataclass
class Message:
    """A unique queue holds one unfinished message for each `name`."""

    record: Record
    has_result: bool
    name: str | None = None
    headers: dict[str, str] = field(default_factory=dict)

    def encode(self) -> bytes:
        """Raises TypeError or ValueError if the arguments are not JSON, or the headers are not text."""
        if not all(isinstance(text, str) for pair in self.headers.items() for text in pair):
            raise TypeError("the names and values of headers must be str")
        record = self.record
        body = {"task": record.task, "args": record.args, "kwargs": record.kwargs, "id": record.id}
        extras = {
            "name": self.name,
            "result": self.has_result,
            "run_after": record.run_after,
            "headers": self.headers,
        }
        return to_json(body | {key: value for key, value in extras.items() if value})


def is_call_id(value: object) -> bool:
    """Only ids like those of `enqueue` name a result. Others, such as "cart-17", may be used again."""
    return isinstance(value, str) and _CALL_ID.fullmatch(value) is not None


def message_of(job: Job, queue: str) -> Message:
    """Return the call that a job asks for. If it names no result, it has the job's id. Raises Reject."""
    try:
        body = job.json()
        if not isinstance(body, dict) or not isinstance(body.get("task"), str):
            raise ValueError('it must be a JSON object with a name in "task"')
        tick = _optional(body, "at", str)  # All ticks of a schedule's entry have the same id, if any.
        record = Record(
            id=body["id"] if is_call_id(body.get("id")) and not tick else job.id,
            task=body["task"],
            queue=queue,
            args=exact_json(_optional(body, "args", list)),  # Python's parser accepts NaN.
            kwargs=exact_json(_optional(body, "kwargs", dict)),
            enqueued_at=(datetime.fromisoformat(tick).astimezone(UTC) if tick else job.timestamp).timestamp(),
        )
    except (TypeError, ValueError, OverflowError, RecursionError) as error:
        raise Reject(f"this message is no task: {error}") from None
    # Another publisher may mean something else by the remaining fields.
    message = Message(record, body.get("result") is True)
    if isinstance(due := body.get("run_after"), int | float) and 0 < due < 2**32:
        record.run_after = due
    if isinstance(name := body.get("name"), str):
        message.name = name
    if isinstance(headers := body.get("headers"), dict):
        message.headers = {key: value for key, value in headers.items() if isinstance(value, str)}
    return message


def exact_json(value: Any) -> Any:
    """Return a copy of a value, or raise TypeError if JSON would change it, and so belie its annotation."""
    try:
        return _copy(value)
    except RecursionError:
        raise TypeError("this value contains itself, or is nested too deeply for JSON") from None


def name_of(task: str, args: list[Any], kwargs: dict[str, Any]) -> str:
    """Return the name of a call in a unique queue. The package for Node.js computes the same."""
    return sha256(_canonical([task, args, kwargs])).hexdigest()[:32]


def _copy(value: Any) -> Any:
    kind = type(value)
    if value is None or kind in (str, int, bool) or (kind is float and math.isfinite(value)):
        return value
    if kind is list:
        return [_copy(item) for item in value]
    if kind is dict and all(type(key) is str for key in value):
        return {key: _copy(item) for key, item in value.items()}
    what = "dict with keys that are not str" if kind is dict else kind.__name__
    raise TypeError(f"JSON would change this {what}; use str, int, finite float, bool, None, list and dict")


def _canonical(value: Any) -> bytes:
    """Is like JSON, but for the order of keys and the spelling of floats, in which languages differ."""
    if isinstance(value, float):
        return b"%d" % value if value.is_integer() else b"~" + struct.pack(">d", value).hex().encode()
    if isinstance(value, list):
        return b"[%s]" % b",".join(map(_canonical, value))
    if isinstance(value, dict):
        keys = sorted(value, key=lambda key: str(key).encode("utf-16-be", "surrogatepass"))
        return b"{%s}" % b",".join(b"%s:%s" % (to_json(key), _canonical(value[key])) for key in keys)
    return to_json(value)


def _optional(body: dict[str, Any], name: str, kind: type) -> Any:
    if (value := body.get(name)) is None:
        return kind()
    if not isinstance(value, kind):
        raise ValueError(f'"{name}" must be a {kind.__name__}')
    return value
