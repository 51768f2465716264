"""The names of a backend's topics and channel."""

import re
from typing import Final

CHANNEL: Final = "django"


def is_topic(name: str) -> bool:
    return re.fullmatch("[A-Za-z0-9._-]{1,64}", name) is not None


class Topics:
    """Only the topics of queues have a dot after the prefix, so that one pattern matches just those."""

    def __init__(self, prefix: str) -> None:
        self.prefix = prefix
        self.results = f"{prefix}-results"
        self.dead = f"{prefix}-dead"
        if not (isinstance(prefix, str) and prefix and is_topic(self.results)):
            raise ValueError(
                f"prefix must be 1 to 56 letters, digits, dots, hyphens or underscores: {prefix!r}"
            )

    def of_queue(self, queue: str) -> str:
        return f"{self.prefix}.{queue}"
