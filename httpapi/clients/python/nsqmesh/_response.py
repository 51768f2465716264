"""Reads HTTP/1.1 responses. It replaces http.client, whose parser for mail was a worker's largest cost."""

import re
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Final, NamedTuple

_MAX_HEAD_BYTES: Final = 65_536

_STATUS: Final = re.compile(r"HTTP/1\.[01] ([0-9]{3})\b")
_LENGTH: Final = re.compile(r"([0-9]{1,10})$")
_CHUNK_SIZE: Final = re.compile(r"([0-9a-fA-F]{1,16})\b")


class HttpResponse(NamedTuple):
    """The names of the headers are in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes
    keep_alive: bool


class ResponseReader:
    """Parses the bytes of a connection. `receive` returns the next ones, or none at the connection's end.

    Attributes:
        unread: The bytes that have arrived and belong to no response yet.
    """

    def __init__(self, receive: Callable[[], bytes], unread: bytes = b"") -> None:
        self._receive = receive
        self.unread = unread

    def read(self) -> HttpResponse:
        """Return the next response. Raises OSError."""
        status = 0
        while status < 200:
            self.unread = self.unread or self._more()
            if self.unread[0] == 0:  # NSQ's frames begin with their size.
                raise OSError("E_BAD_PROTOCOL")
            if not b"HTTP/".startswith(self.unread[:5]):  # Another server might never end its "head".
                raise _not_http(self.unread[:40].decode("latin-1"))
            status, headers, keep_alive = _parse_head(self._until(b"\r\n\r\n"))
        if status in (204, 304):
            body = b""
        elif "transfer-encoding" in headers:
            body = self._chunks()
        elif "content-length" in headers:
            body = self._take(_number_in(headers["content-length"], _LENGTH, 10))
        else:
            body, keep_alive = b"".join([self._take(len(self.unread)), *iter(self._receive, b"")]), False
        return HttpResponse(status, headers, body, keep_alive)

    def _chunks(self) -> bytes:
        chunks = []
        while size := _number_in(self._until(b"\r\n"), _CHUNK_SIZE, 16):
            chunks.append(self._take(size + 2)[:size])
        while self._until(b"\r\n"):  # These lines are trailers.
            pass
        return b"".join(chunks)

    def _until(self, delimiter: bytes) -> str:
        while delimiter not in self.unread:
            if len(self.unread) > _MAX_HEAD_BYTES:
                raise OSError("the head of the response is too long")
            self.unread += self._more()
        text, _, self.unread = self.unread.partition(delimiter)
        return text.decode("latin-1")

    def _take(self, size: int) -> bytes:
        if len(self.unread) < size:  # Nothing is reserved beforehand, so a false length costs no memory.
            arrived = bytearray(self.unread)
            while len(arrived) < size:
                arrived += self._more()
            self.unread = bytes(arrived)
        taken, self.unread = self.unread[:size], self.unread[size:]
        return taken

    def _more(self) -> bytes:
        if not (data := self._receive()):
            raise OSError("the connection ended before the response did")
        return data


@lru_cache(16)  # Within a second, most responses have the same head.
def _parse_head(head: str) -> tuple[int, Mapping[str, str], bool]:
    """Return the status, the headers, and whether the connection may be used again."""
    first, *lines = head.split("\r\n")
    headers = {}
    for line in lines:
        name, _colon, value = line.partition(":")
        headers[name.lower()] = value.strip()
    keep_alive = first.startswith("HTTP/1.1") and "close" not in headers.get("connection", "").lower()
    return _number_in(first, _STATUS, 10), headers, keep_alive


def _number_in(text: str, pattern: re.Pattern[str], base: int) -> int:
    if match := pattern.match(text):
        return int(match[1], base)
    raise _not_http(text)


def _not_http(text: str) -> OSError:
    return OSError(f"the response is not HTTP: {text[:40]!r}")
