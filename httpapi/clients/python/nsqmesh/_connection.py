"""One HTTP connection, with a deadline for each whole request and a safe way to end a poll."""

import _socket
import re
import select
import socket
import ssl
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from io import IOBase
from threading import Event, Lock
from time import monotonic
from typing import Final

from ._addresses import Addresses
from ._response import HttpResponse, ResponseReader

# Firewalls and load balancers forget idle connections, often after a minute and without a word.
_MAX_IDLE: Final = 50

_IDLE_TIMEOUT: Final = re.compile(r"\btimeout\s*=\s*([0-9]{1,9})", re.IGNORECASE)

# A connection that has had a response within this number of seconds is very probably still open.
_FRESH: Final = 0.005

# A socket's timeout may be this many seconds off, because each change takes a system call.
_TIMEOUT_SLACK: Final = 0.005

_READ_BYTES: Final = 65_536

# A longer request would probably not fit into the socket's buffer.
MAX_BYTES_AT_ONCE: Final = 65_536


class Connection:
    """A connection that one thread uses at a time. Deadlines are on the monotonic clock."""

    def __init__(self, addresses: Addresses, timeout: float) -> None:
        self._socket, self.address = addresses.connect(timeout)
        self.local_port = str(self._socket.getsockname()[1])
        self._timeout = timeout
        self._deadline = self._idle_since = self._max_idle = 0.0
        self._half_closed = False
        self._peeked: bytes | OSError = b""
        self._reservation: IOBase | None = None
        # With a poll of our own, the socket's timeout can stay at 0, which saves several system calls.
        # Green sockets and TLS have their own ways to wait.
        self._poll = None
        if type(self._socket).__module__ == "socket" and hasattr(select, "poll"):
            self._poll = select.poll()
            self._poll.register(self._socket, select.POLLIN)

    def secure(self, tls: ssl.SSLContext, host: str) -> None:
        """Begin TLS, and check the certificate against `host`."""
        self._socket = tls.wrap_socket(self._socket, server_hostname=host)
        self._poll = None

    def send(self, request: bytes, deadline: float) -> bool:
        """Send a request, and report whether all of it has left. The deadline is also that of `receive`."""
        self._deadline = deadline
        if self._poll and 0 < len(request) <= MAX_BYTES_AT_ONCE:
            request = self.send_now(request)
        if not request:
            return True
        self._limit_wait()
        try:
            self._socket.sendall(request)
        except (ConnectionError, ssl.SSLError):
            return False  # A node hangs up on a body that is too large, and its response says so.
        return True

    def send_now(self, request: bytes) -> bytes:
        """Send what can leave without a wait, and return the rest. `send` meets any error again."""
        try:
            self._never_wait()
            return request[self._socket.send(request) :]
        except OSError:
            return request

    def receive(self) -> HttpResponse:
        if isinstance(self._peeked, OSError):
            raise self._peeked
        response = ResponseReader(self._read, self._peeked).read()
        self.end_exchange(response)
        return response

    def peek(self) -> HttpResponse | None:
        """Return the response if one read brings all of it without a wait. `receive` can still have it."""
        try:
            self._peeked = self._socket.recv(_READ_BYTES)
        except (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
            return None
        except OSError as error:
            self._peeked = error  # A socket reports it only once.
            return None
        try:
            return ResponseReader(_would_block, self._peeked).read()
        except OSError:
            return None

    def end_exchange(self, response: HttpResponse) -> None:
        """Accept the response, and become idle."""
        self._peeked, self._idle_since = b"", monotonic()
        self._max_idle = _max_idle_after(response)

    def fileno(self) -> int:
        return self._socket.fileno()

    @property
    def can_be_watched(self) -> bool:
        """Whether no event loop still watches the descriptor for an earlier request."""
        return not self._reservation or self._reservation.closed

    def reserve_descriptor(self) -> IOBase:
        """Keep the descriptor open even after `close`, until the result is closed too."""
        self._reservation = self._socket.makefile("rb", 0)
        return self._reservation

    def is_reusable(self, *, must_be_sure: bool) -> bool:
        """Report whether an idle connection is still open. A request on a closed one would be in doubt."""
        idle_time = monotonic() - self._idle_since
        if self._half_closed or idle_time >= self._max_idle:
            return False
        if idle_time < _FRESH and not must_be_sure:
            return True
        if self._poll:
            return not self._poll.poll(0)
        try:
            self._never_wait()
            self._socket.recv(1)
        except OSError as error:
            return isinstance(error, BlockingIOError | ssl.SSLWantReadError)
        return False

    def close_sending_half(self) -> None:
        """Tell the node that the poll is over. A response that is on its way still arrives."""
        self._half_closed = True
        with suppress(OSError, ValueError):  # The socket is closed.
            # SSLSocket's own shutdown would stop decrypting, and green sockets hide the plain one.
            plain = _socket.socket(fileno=self._socket.fileno())
            try:
                plain.shutdown(socket.SHUT_WR)
            finally:
                plain.detach()

    def close(self) -> None:
        self._socket.close()

    def _read(self) -> bytes:
        if self._poll and self._timeout < 0 and self._poll.poll(max(self._deadline - monotonic(), 0) * 1000):
            try:
                return self._socket.recv(_READ_BYTES)
            except BlockingIOError:
                pass
        self._limit_wait()  # A socket's own timeout starts again with each byte.
        return self._socket.recv(_READ_BYTES)

    def _never_wait(self) -> None:
        if self._timeout >= 0:
            self._socket.settimeout(0)
            self._timeout = -1

    def _limit_wait(self) -> None:
        # A thread may get the interpreter only after its deadline, and then takes what has arrived.
        # A timeout of 0 would raise other errors.
        timeout = max(self._deadline - monotonic(), 1e-6)
        if abs(timeout - self._timeout) > _TIMEOUT_SLACK:
            self._socket.settimeout(timeout)
            self._timeout = timeout


def _max_idle_after(response: HttpResponse) -> float:
    """A proxy may say when it will hang up. A request that crosses that would be in doubt, so stay clear."""
    if not ((header := response.headers.get("keep-alive")) and (match := _IDLE_TIMEOUT.search(header))):
        return _MAX_IDLE
    timeout = int(match[1])
    return min(max(timeout - 1, timeout / 2), _MAX_IDLE)


def _would_block() -> bytes:
    raise BlockingIOError


class Cancellation:
    """Once this is set, a request gets no further try, and a watched poll ends early."""

    def __init__(self) -> None:
        self._lock = Lock()  # It guards the fields below.
        self._is_set = False
        self._event: Event | None = None  # An event is costly, and few requests ever wait.
        self._watched: Connection | None = None

    def is_set(self) -> bool:
        return self._is_set

    def wait(self, timeout: float | None = None) -> bool:
        with self._lock:
            event = self._event = self._event or Event()
        return self._is_set or event.wait(timeout)

    def set(self) -> None:
        with self._lock:
            self._is_set = True
            if self._event:
                self._event.set()
            if self._watched:
                self._watched.close_sending_half()

    @contextmanager
    def watching(self, connection: Connection) -> Iterator[None]:
        """Watch the connection of a poll that has been sent."""
        with self._lock:
            self._watched = connection
            if self.is_set():
                connection.close_sending_half()
        try:
            yield
        finally:
            with self._lock:
                self._watched = None
