"""Makes sure that the nodes know the built-in rule of a topic. Older ones would store it without ids."""

from http import HTTPStatus
from typing import Final

from .._client import Client
from .._errors import RequestError

UNUSED_ID: Final = "check"


def check_rule(mesh: Client, topic: str, *, is_brief: bool = False) -> None:
    """Raises RequestError."""
    try:
        try:
            mesh._find_briefly(topic, UNUSED_ID) if is_brief else mesh.find(topic, UNUSED_ID)
        except RequestError as error:
            if error.status != HTTPStatus.FORBIDDEN:
                raise
            mesh.cancel(topic, UNUSED_ID)  # It tells the same to a token that may only publish.
    except RequestError as error:
        if error.code != "NO_REPLACE":
            raise
        text = f"{topic} needs nsqmesh 1.3 or later on every node"
        raise RequestError(text, code=error.code, status=error.status) from None


def is_outage(error: RequestError) -> bool:
    return not error.status or error.status >= HTTPStatus.INTERNAL_SERVER_ERROR
