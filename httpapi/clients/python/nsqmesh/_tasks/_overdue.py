"""Finds out whether a task whose result is overdue is still in its queue."""

import time
from collections import OrderedDict
from contextlib import suppress
from math import inf
from typing import Final, NamedTuple

from .._client import Client
from .._errors import RequestError
from ._message import ID_FIELD
from ._record import Record

# A search reads the whole queue, and pages poll. So these seconds pass between two checks of a task.
_CHECK_INTERVAL: Final = 60
_MAX_CHECKS: Final = 10_000

# A search for a task that is still there has read a backlog. Once such searches of a queue have taken two
# seconds, they get only a twentieth of the time.
_SEARCH_SHARE: Final = 0.05
_SEARCH_CREDIT: Final = 2 / _SEARCH_SHARE

# The seconds that an attempt may take if its record names no time limit.
_USUAL_LIMIT: Final = 3600


class _Check(NamedTuple):
    """`made_at` is on the monotonic clock. The finding holds only for the record of `written_at`."""

    made_at: float
    written_at: float
    vanished_at: float | None


# By topic and id, the oldest first. All backends share it, because Django makes one for each thread.
_checks: Final[OrderedDict[tuple[str, str], _Check]] = OrderedDict()

# By topic, the monotonic time before which it is not searched.
_rests: Final[dict[str, float]] = {}


def time_of_vanishing(mesh: Client, topics: list[str], record: Record, written_at: float) -> float | None:
    """Return when this process found an unfinished task gone. None means that it may still run.

    The first of `topics` is its own. An operator may have moved it to one of the others.
    """
    if time.time() < _expected_until(record, written_at) + mesh._longest_publish():
        return None
    topic, now = topics[0], time.monotonic()
    key = topic, record.id
    last = _checks.get(key)
    vanished_at = last.vanished_at if last and last.written_at == written_at else None
    if (last and now < last.made_at + _CHECK_INTERVAL) or now < _rests.get(topic, now):
        return vanished_at
    _remember(key, _Check(now, written_at, vanished_at))  # Other threads need not search meanwhile.
    with suppress(RequestError):  # An incomplete search proves nothing.
        # One search can miss a message that moves, as from a worker back into its queue.
        is_there = any(mesh._search(one, ID_FIELD, record.id) for one in [*topics, topic])
        if is_there:
            cost = (time.monotonic() - now) / _SEARCH_SHARE
            _rests[topic] = max(_rests.get(topic, -inf), now - _SEARCH_CREDIT) + cost
        vanished_at = None if is_there else vanished_at or time.time()
        _remember(key, _Check(now, written_at, vanished_at))
    return vanished_at


def _expected_until(record: Record, written_at: float) -> float:
    """A cancelled task that still runs is in no queue, and may yet succeed."""
    if record.status == "RUNNING":
        return max(written_at, record.overdue_at or written_at + _USUAL_LIMIT)
    return max(written_at, record.run_after or 0)


def _remember(key: tuple[str, str], check: _Check) -> None:
    _checks[key] = check
    with suppress(KeyError):  # Another thread has removed it.
        _checks.move_to_end(key)
        if len(_checks) > _MAX_CHECKS:
            _checks.popitem(last=False)
