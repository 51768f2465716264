"""The requests that publish, cancel and find, and their results."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from http import HTTPStatus
from typing import Final, Literal, TypeAlias, cast

from ._errors import RequestError
from ._job import Job, job_of
from ._request import Query, Request, Response
from ._values import Duration, JobId, encode, id_text, milliseconds, seconds

CancelResult: TypeAlias = Literal["cancelled", "running", "unknown"]

# The seconds that a search may need beyond the client's timeout, because all nodes read the topic.
_SEARCH_WAIT: Final = 10


@dataclass(frozen=True)
class Published:
    """The result of a publish that the mesh has accepted.

    Attributes:
        resent: Whether an earlier try may be stored too, so that the job could run twice. False
            proves nothing, because a node that stalls can store one try twice.
        duplicates: How many messages the topic's `dedupe` or `unique` policy has left out.
    """

    resent: bool = False
    duplicates: int = 0


def check_name(kind: str, name: str) -> str:
    """Return a topic's or channel's name. A node checks its spelling, but would accept "None"."""
    if not isinstance(name, str):
        raise TypeError(f"{kind} must be a string, not {name!r}")
    return str.__str__(name)  # For a member of an Enum, str() would give its name instead of its value.


def publish_request(topic: str, body: object, delay: Duration | None) -> Request:
    request = Request("pub", {"topic": check_name("topic", topic)}, encode(body))
    if delay is not None:
        request.query["defer"] = milliseconds(seconds("delay", delay))
    return request


def batch_request(topic: str, bodies: Iterable[object]) -> Request | None:
    """Return None if there is nothing to publish."""
    if isinstance(bodies, str | bytes | bytearray | memoryview | Mapping):
        raise TypeError("bodies must be a list of bodies; use publish for a single one")
    frames = [len(body).to_bytes(4) + body for body in map(encode, bodies)]
    if not frames:
        return None
    batch = b"".join([len(frames).to_bytes(4), *frames])
    return Request("mpub", {"topic": check_name("topic", topic), "binary": "true"}, batch)


def cancel_request(topic: str, job_id: JobId, field: str | None, interrupt: bool) -> Request:
    try:
        text = id_text(job_id)
    except TypeError:
        # Programs publish str(key) for the keys of their database, and cancel by the key itself.
        text = str(job_id)
    request = Request("cancel", {"topic": check_name("topic", topic), "id": text}, result_field="result")
    if interrupt:
        request.query["interrupt"] = "true"
    return request if field is None else as_search(request, field)


def find_request(topic: str, job_id: JobId) -> Request:
    query: Query = {"topic": check_name("topic", topic), "id": id_text(job_id)}
    return Request("find", query, result_field="job", idempotent=True)


def as_search(request: Request, field: str) -> Request:
    """Make a cancel or a find go by a field of the body, whatever the topic's policy is."""
    if not check_name("field", field):
        raise ValueError('field must be a JSON pointer, such as "/id"')
    request.query["field"], request.wait = check_name("field", field), _SEARCH_WAIT
    return request


def check_search(request: Request, response: Response) -> None:
    """A node of 1.2 ignores the field, and answers by the id of the topic's policy."""
    if "field" in request.query and "field" not in response.document:
        text = f"/{request.route} has ignored the field {request.query['field']}; upgrade the nodes to 1.3"
        has_cancelled = response.resent or response.document.get("result", "unknown") != "unknown"
        raise RequestError(text, status=HTTPStatus.OK, unconfirmed=has_cancelled)


def publish_result(response: Response) -> Published:
    return Published(response.resent, int(response.headers.get("x-nsqmesh-duplicates", 0)))


def cancel_result(request: Request, response: Response) -> CancelResult:
    check_search(request, response)
    return cast(CancelResult, response.document["result"])


def find_result(response: Response) -> Job | None:
    return job_of(message) if (message := response.document["job"]) else None
