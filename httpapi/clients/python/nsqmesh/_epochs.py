"""Keeps a try that was given up from undoing a later call, in topics with `replace`."""

import os
from contextlib import suppress
from typing import Final

# An outage must not fill the memory of a program that has ever new topics.
_MAX_TOPICS: Final = 10_000


class Epoch:
    """Names a call, and counts its tries in doubt. A topic that has seen a number refuses lower ones.

    Each call is a producer of its own, so that no thread or copy of this process can outdate another's call.
    """

    def __init__(self) -> None:
        self._producer = os.urandom(8).hex()  # Programs seed the module random, and forks share its state.
        self.number = 0

    def __str__(self) -> str:
        return f"{self._producer}.{self.number}"


class Epochs:
    """Passes the epoch of a call that has failed in doubt to the next call for its topic."""

    def __init__(self) -> None:
        self._in_doubt: dict[str, Epoch] = {}

    def take(self, topic: str) -> Epoch:
        return self._in_doubt.pop(topic, None) or Epoch()

    def pass_on(self, topic: str, epoch: Epoch) -> None:
        """Keep the epoch of a call that has failed, if any of its tries may still take effect."""
        if not epoch.number:
            return
        self._in_doubt[topic] = epoch
        if len(self._in_doubt) > _MAX_TOPICS:
            with suppress(KeyError, RuntimeError):  # Another thread has changed the dictionary.
                del self._in_doubt[next(iter(self._in_doubt))]
