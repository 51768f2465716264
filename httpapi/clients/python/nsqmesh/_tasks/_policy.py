"""Reads the settings that are in force for the channel of Django's workers."""

import re
from typing import Any, Final

from .._client import Client
from .._request import Query, Request
from ._topics import DJANGO_CHANNEL

# The seconds that no max-defer can exceed.
LONGEST_DELAY: Final = 366 * 24 * 3600

# Besides durability and replicas, each of these makes a topic stored.
_STORING: Final = ("retain", "dedupe", "replace", "unique", "schedule")

# A node lists a duration as Go writes it.
_PART: Final = re.compile(r"([\d.]+)([^\d.]+)")
_SECONDS: Final = {"ms": 0.001, "s": 1, "m": 60, "h": 3600}


class Policy:
    """`values` has each setting that a rule or a default names, and `patterns` the pattern of that rule."""

    def __init__(self, answer: dict[str, Any]) -> None:
        defaults = answer.get("defaults", {})
        self.has_defaults = bool(defaults)  # A node of 1.2 has none.
        self.values: dict[str, str] = dict(defaults)
        self.patterns: dict[str, str] = {}
        for rule in answer["rules"]:  # A node lists the most general one first.
            self.values |= rule["policy"]
            self.patterns |= dict.fromkeys(rule["policy"], rule["pattern"])

    def get(self, name: str) -> str:
        """Return a setting's value, or "" if it is missing or off."""
        value = self.values.get(name, "")
        return "" if value in ("0", "0s", "off") else value

    def dead_letter_topic(self) -> str:
        """Return "" if what is given up is dropped. A node of 1.2 takes even "off" for a name."""
        value = self.values.get("dead-letter-topic", "")
        return "" if value == "off" and self.has_defaults else value

    def is_stored(self) -> bool:
        is_on_disk = self.get("durability") not in ("", "memory")
        return is_on_disk or self.get("replicas") not in ("", "1") or any(map(self.get, _STORING))

    def merges_calls_as_ticks(self) -> bool:
        """Report whether a schedule's id is the task alone, which its other entries and calls have too."""
        return bool(self.get("schedule")) and self.get("unique") == "/task"


def policy_of(mesh: Client, topic: str, *, retry_for: float | None = 0) -> Policy:
    """By default, try each node once. Raises RequestError."""
    query: Query = {"topic": topic, "channel": DJANGO_CHANNEL}
    request = Request("policy", query, result_field="rules", idempotent=True, method="GET")
    request.retry_for = retry_for
    return Policy(mesh._session.transport.send(request).document)


def seconds_of(duration: str) -> float:
    return sum(float(number) * _SECONDS.get(unit, 0) for number, unit in _PART.findall(duration))
