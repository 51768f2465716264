"""Reads HTTP/1.1 responses. It replaces http.client, whose parser for mail was a worker's largest cost."""

import re
from io import BufferedIOBase
from typing import Final, NamedTuple

_MAX_LINE_BYTES: Final = 65_536
_MAX_HEADERS: Final = 100

# A body is read in pieces, so that a false length costs no memory.
_PIECE_BYTES: Final = 1 << 20

_STATUS: Final = re.compile(r"HTTP/1\.[01] ([0-9]{3})\b")
_LENGTH: Final = re.compile(r"([0-9]{1,10})$")
_CHUNK_SIZE: Final = re.compile(r"([0-9a-fA-F]{1,16})\b")

_CUT_SHORT: Final = "the connection ended before the response did"


class HttpResponse(NamedTuple):
    """The names of the headers are in lower case."""

    status: int
    headers: dict[str, str]
    body: bytes
    keep_alive: bool


def read_response(stream: BufferedIOBase) -> HttpResponse:
    """Return the next response. Raises OSError."""
    status = 0
    while status < 200:
        first = stream.readline(_MAX_LINE_BYTES).decode("latin-1")
        status, headers = _number_in(first, _STATUS, 10), _read_headers(stream)
    keep_alive = first.startswith("HTTP/1.1") and "close" not in headers.get("connection", "").lower()
    if status in (204, 304):
        body = b""
    elif "transfer-encoding" in headers:
        body = _read_chunks(stream)
    elif "content-length" in headers:
        body = _read_exactly(stream, _number_in(headers["content-length"], _LENGTH, 10))
    else:
        body, keep_alive = stream.read(), False
    return HttpResponse(status, headers, body, keep_alive)


def _read_headers(stream: BufferedIOBase) -> dict[str, str]:
    headers: dict[str, str] = {}
    for _ in range(_MAX_HEADERS):
        line = stream.readline(_MAX_LINE_BYTES)
        if line == b"\r\n":
            return headers
        if not line:
            raise OSError(_CUT_SHORT)
        name, _colon, value = line.decode("latin-1").partition(":")
        headers[name.lower()] = value.strip()
    raise OSError("the head of the response is too long")


def _read_chunks(stream: BufferedIOBase) -> bytes:
    chunks = []
    while size := _number_in(stream.readline(_MAX_LINE_BYTES).decode("latin-1"), _CHUNK_SIZE, 16):
        chunks.append(_read_exactly(stream, size + 2)[:size])
    _read_headers(stream)  # These are trailers.
    return b"".join(chunks)


def _read_exactly(stream: BufferedIOBase, size: int) -> bytes:
    pieces = []
    while size:
        if not (piece := stream.read(min(size, _PIECE_BYTES))):
            raise OSError(_CUT_SHORT)
        pieces.append(piece)
        size -= len(piece)
    return b"".join(pieces)


def _number_in(text: str, pattern: re.Pattern[str], base: int) -> int:
    if match := pattern.match(text):
        return int(match[1], base)
    raise OSError(f"the response is not HTTP: {text[:40]!r}" if text else _CUT_SHORT)
