"""Holds tasks back until the transactions that were open at their enqueue have committed."""

import logging
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, Final
from weakref import WeakValueDictionary

from django.db import connections

from ._record import Record

_log: Final = logging.getLogger("nsqmesh")


@dataclass
class _Held:
    """Only the hooks of its databases keep this alive. A rollback drops a hook, even one to a savepoint."""

    record: Record
    send: Callable[[], None]
    announce: Callable[[], object]
    databases: list[Any]


# By the id of their results.
_held: Final[WeakValueDictionary[str, _Held]] = WeakValueDictionary()


def hold_until_commit(record: Record, send: Callable[[], None], announce: Callable[[], object]) -> bool:
    """Call both functions as `transaction.on_commit` would, but for all databases, and raise what that does.

    Return False, and call neither, if no transaction is open.
    """
    databases = [one for one in connections.all(initialized_only=True) if _is_in_transaction(one)]
    if not databases:
        return False
    held = _Held(record, send, announce, databases)
    for database in databases:
        database.on_commit(partial(_count_commit, held, database))
    _held[record.id] = held
    return True


def held_record(id: str) -> Record | None:
    """Return the record of a task that this process has yet to publish."""
    return held.record if (held := _held.get(id)) else None


def _is_in_transaction(database: Any) -> bool:
    return bool(database.in_atomic_block or (database.connection is not None and not database.autocommit))


def _count_commit(held: _Held, database: Any) -> None:
    if held.databases != [database]:
        held.databases = [other for other in held.databases if other is not database]
        return
    try:
        held.send()
        held.databases = []
        _held.pop(held.record.id, None)
        held.announce()
    except Exception:
        _give_up(database)
        raise


def _give_up(database: Any) -> None:
    """Django skips all hooks after one that raises. Arguments may be secret, so the log has none."""
    lost = [held for ref in _held.valuerefs() if (held := ref()) and database in held.databases]
    if names := ", ".join(held.record.describe() for held in lost):
        _log.error("the transaction has committed, but these were probably not enqueued: %s", names)
    for held in lost:
        _held.pop(held.record.id, None)
