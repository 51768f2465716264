"""One HTTP connection, with a deadline for each whole request and a safe way to end a poll."""

import _socket
import io
import socket
import ssl
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from threading import Event, Lock
from time import monotonic
from typing import Any, Final

from ._addresses import Addresses
from ._response import HttpResponse, read_response

# Firewalls and load balancers forget idle connections, often after a minute and without a word.
_MAX_IDLE: Final = 50


class Connection:
    """A connection that one thread uses at a time. Deadlines are on the monotonic clock."""

    def __init__(self, addresses: Addresses, timeout: float) -> None:
        self._socket, self.address = addresses.connect(timeout)
        self.local_port = str(self._socket.getsockname()[1])
        self._reusable_until = 0.0
        self._half_closed = False

    def secure(self, tls: ssl.SSLContext, host: str) -> None:
        """Begin TLS, and check the certificate against `host`."""
        self._socket = tls.wrap_socket(self._socket, server_hostname=host)

    def send(self, request: bytes, deadline: float) -> bool:
        """Send a request, and report whether all of it has left."""
        self._socket.settimeout(_time_until(deadline))
        try:
            self._socket.sendall(request)
        except (ConnectionError, ssl.SSLError):
            return False  # A node hangs up on a body that is too large, and its response says so.
        return True

    def receive(self, deadline: float) -> HttpResponse:
        response = read_response(io.BufferedReader(_Reader(self._socket, deadline)))
        self._reusable_until = monotonic() + _MAX_IDLE
        return response

    def is_reusable(self) -> bool:
        """Report whether an idle connection is still open. A request on a closed one would be in doubt."""
        if self._half_closed or monotonic() > self._reusable_until:
            return False
        try:
            self._socket.settimeout(0)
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


class _Reader(io.RawIOBase):
    """Reads a socket until a deadline. A socket's own timeout starts again with each byte."""

    def __init__(self, sock: socket.socket, deadline: float) -> None:
        self._socket = sock
        self._deadline = deadline

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        # A thread may get the interpreter only after its deadline, and then takes what has arrived.
        self._socket.settimeout(_time_until(self._deadline))
        return self._socket.recv_into(buffer)


def _time_until(deadline: float) -> float:
    return max(deadline - monotonic(), 1e-6)  # A timeout of 0 would raise other errors.
