import io
import random
from contextlib import suppress

import pytest

from nsqmesh._response import ResponseReader

DELIMITED = [
    b"HTTP/1.1 200 OK\r\nContent-Length: 12\r\n\r\nhello\r\nworld",
    b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200\r\ncontent-length:12\r\n\r\nhello\r\nworld",
    b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
    b"2;x=y\r\nhe\r\nA\r\nllo\r\nworld\r\n0\r\nTrailer: z\r\n\r\n",
]


def reader_of(data, piece_size=1000):
    stream = io.BytesIO(data)
    return ResponseReader(lambda: stream.read(piece_size))


@pytest.mark.parametrize("data", DELIMITED)
def test_a_response_is_read_to_its_end_however_it_is_split_and_a_part_of_it_is_an_error(data):
    for size in range(len(data)):
        reader = reader_of(data + data, size + 1)
        for _ in range(2):
            status, _, body, keep_alive = reader.read()
            assert (status, body, keep_alive) == (200, b"hello\r\nworld", True)
        with pytest.raises(OSError):
            reader_of(data[:size]).read()


@pytest.mark.parametrize(("start", "error"), [(b"HTTP/1.1 200", "too long"), (b"SSH-2.0", "not HTTP")])
def test_an_endless_head_is_refused(start, error):
    with pytest.raises(OSError, match=error):
        reader_of(start + b"x" * 70_000).read()


@pytest.mark.parametrize(
    "head",
    [b"1.1 200", b"1.0 200\r\nContent-Length: 2", b"1.1 200\r\nContent-Length: 2\r\nConnection: Close"],
)
def test_a_response_can_end_its_connection(head):
    response = reader_of(b"HTTP/" + head + b"\r\n\r\nOK").read()
    assert (response.body, response.keep_alive) == (b"OK", False)


def test_fuzzed_responses_raise_only_the_error_that_is_retried():
    seeded, read = random.Random(1), 0
    for _ in range(20_000):
        data = bytearray(seeded.choice(DELIMITED))
        for _ in range(seeded.randint(1, 3)):
            at = seeded.randrange(len(data))
            data[at : at + seeded.randrange(3)] = seeded.choice(
                [b"\r\n", b"-", b"9" * 15, seeded.randbytes(1)]
            )
        with suppress(OSError):
            assert len(reader_of(data).read().body) < len(data)
            read += 1
    assert 0 < read < 20_000
