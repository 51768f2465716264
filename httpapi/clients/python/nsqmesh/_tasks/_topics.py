"""The names of the topics and channels that tasks use."""

import re
from typing import Final

CHANNEL: Final = "tasks"
DJANGO_CHANNEL: Final = "django"


def is_topic(name: str) -> bool:
    return re.fullmatch("[A-Za-z0-9._-]{1,64}", name) is not None


def is_unique(topic: str) -> bool:
    """Report whether the nodes' built-in rule gives a queue unique=/name."""
    return topic.endswith(".nsqmesh-unique")


class Topics:
    """Only the topics of queues have a dot after the prefix, so that one pattern matches just those.

    Attributes:
        results: The nodes' built-in rule gives it replace=/id.
        own_results, own_dead: A Django project may give these replace=/id by a policy of its own.
    """

    def __init__(self, prefix: str, channel: str) -> None:
        self.prefix = prefix
        self.channel = channel
        self.results = f"{prefix}-nsqmesh-results"
        self.own_results = f"{prefix}-results"
        self.own_dead = f"{prefix}-dead"
        longest = 56 if channel == DJANGO_CHANNEL else 48
        if not (isinstance(prefix, str) and is_topic(prefix) and len(prefix) <= longest):
            raise ValueError(
                f"prefix must be 1 to {longest} letters, digits, dots, hyphens or underscores: {prefix!r}"
            )

    def of_queue(self, queue: str) -> str:
        return f"{self.prefix}.{queue}"

    def check_queue(self, queue: str) -> None:
        if not (is_topic(topic := self.of_queue(queue)) and isinstance(queue, str)):
            raise ValueError(f"{topic!r} must be at most 64 letters, digits, dots, hyphens or underscores")
