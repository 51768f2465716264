"""One HTTP connection, with a deadline for each whole request and a safe way to end a poll."""

import _socket
import socket
import ssl
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from threading import Event, Lock
from time import monotonic
from typing import Final

from ._addresses import Addresses
from ._response import HttpResponse, ResponseReader

# Firewalls and load balancers forget idle connections, often after a minute and without a word.
_MAX_IDLE: Final = 50

# A connection that has had a response within this number of seconds is very probably still open.
_FRESH: Final = 0.005

# A socket's timeout may be this many seconds off, because each change takes a system call.
_TIMEOUT_SLACK: Final = 0.005

_READ_BYTES: Final = 65_536


class Connection:
    """A connection that one thread uses at a time. Deadlines are on the monotonic clock."""

    def __init__(self, addresses: Addresses, timeout: float) -> None:
        self._socket, self.address = addresses.connect(timeout)
        self.local_port = str(self._socket.getsockname()[1])
        self._timeout = timeout
        self._deadline = self._idle_since = 0.0
        self._half_closed = False

    def secure(self, tls: ssl.SSLContext, host: str) -> None:
        """Begin TLS, and check the certificate against `host`."""
        self._socket = tls.wrap_socket(self._socket, server_hostname=host)

    def send(self, request: bytes, deadline: float) -> bool:
        """Send a request, and report whether all of it has left. The deadline is also that of `receive`."""
        self._deadline = deadline
        self._limit_wait()
        try:
            self._socket.sendall(request)
        except (ConnectionError, ssl.SSLError):
            return False  # A node hangs up on a body that is too large, and its response says so.
        return True

    def receive(self) -> HttpResponse:
        response = ResponseReader(self._read).read()
        self._idle_since = monotonic()
        return response

    def is_reusable(self, *, must_be_sure: bool) -> bool:
        """Report whether an idle connection is still open. A request on a closed one would be in doubt."""
        idle_time = monotonic() - self._idle_since
        if self._half_closed or idle_time > _MAX_IDLE:
            return False
        if idle_time < _FRESH and not must_be_sure:
            return True
        try:
            self._socket.settimeout(0)
            self._timeout = -1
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
        self._limit_wait()  # A socket's own timeout starts again with each byte.
        return self._socket.recv(_READ_BYTES)

    def _limit_wait(self) -> None:
        # A thread may get the interpreter only after its deadline, and then takes what has arrived.
        # A timeout of 0 would raise other errors.
        timeout = max(self._deadline - monotonic(), 1e-6)
        if abs(timeout - self._timeout) > _TIMEOUT_SLACK:
            self._socket.settimeout(timeout)
            self._timeout = timeout


class Cancellation(Event):
    """Once this is set, a request gets no further try, and a watched poll ends early."""

    def __init__(self) -> None:
        super().__init__()
        self._watch_lock = Lock()
        self._watched: Connection | None = None

    def set(self) -> None:
        with self._watch_lock:
            super().set()
            if self._watched:
                self._watched.close_sending_half()

    @contextmanager
    def watching(self, connection: Connection) -> Iterator[None]:
        """Watch the connection of a poll that has been sent."""
        with self._watch_lock:
            self._watched = connection
            if self.is_set():
                connection.close_sending_half()
        try:
            yield
        finally:
            with self._watch_lock:
                self._watched = None
