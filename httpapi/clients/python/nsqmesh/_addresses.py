"""Chooses among the addresses of a host name, which may belong to several nodes."""

import socket
from time import monotonic
from typing import Any, Final, TypeAlias

Address: TypeAlias = tuple[Any, ...]

# The seconds for which an address that has failed comes last. Then DNS may spread clients over it again.
_AVOID_TIME: Final = 60


class Addresses:
    """Opens sockets to one host and port. Threads share it without a lock."""

    def __init__(self, host: str, port: int) -> None:
        self._host = host
        self._port = port
        self._failed_at: dict[Address, float] = {}  # It is replaced, and never changed.
        self.are_several = False

    def connect(self, timeout: float) -> tuple[socket.socket, Address]:
        """Resolve the name, and return a socket to the first address that accepts. Raises OSError."""
        found = socket.getaddrinfo(self._host, self._port, 0, socket.SOCK_STREAM)
        self.are_several = len(found) > 1
        failed_at = self._recent_failures()
        error = OSError(f"{self._host} has no address")
        for family, kind, protocol, _, address in sorted(found, key=lambda one: failed_at.get(one[4], 0)):
            try:
                return _open(socket.socket(family, kind, protocol), address, timeout), address
            except OSError as failure:
                error = failure
                self.avoid(address)
        raise error

    def avoid(self, address: Address) -> None:
        """Try the others first. A frozen node still accepts connections, so that alone would not pass it."""
        self._failed_at = self._recent_failures() | {address: monotonic()}

    def _recent_failures(self) -> dict[Address, float]:
        return {address: at for address, at in self._failed_at.items() if monotonic() < at + _AVOID_TIME}


def _open(sock: socket.socket, address: Address, timeout: float) -> socket.socket:
    try:
        sock.settimeout(timeout)
        sock.connect(address)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
    except BaseException:
        sock.close()
        raise
    return sock
