"""Finds tasks and exceptions by name. The names come from messages, so a search imports and runs nothing."""

import sys
from inspect import getattr_static
from typing import Final

from django.utils.module_loading import autodiscover_modules

from ._tasks import Task

_MAX_PATH_LENGTH: Final = 1000


def import_tasks() -> None:
    """Import the module `tasks` of each installed app."""
    autodiscover_modules("tasks")


def task_named(path: str) -> Task | None:
    found = _loaded(path)
    return found if issubclass(type(found), Task) else None  # isinstance would evaluate a lazy object.


def exception_named(path: str) -> type[BaseException] | None:
    found = _loaded(path)
    if issubclass(type(found), type) and isinstance(found, type) and issubclass(found, BaseException):
        return found
    return None


def _loaded(path: str) -> object:
    """Return what a dotted path stands for in the modules that are already imported, or None."""
    if len(path) > _MAX_PATH_LENGTH:
        return None
    module, names = path, list[str]()
    while module and module not in sys.modules:
        module, _, name = module.rpartition(".")
        names.insert(0, name)
    found: object = sys.modules.get(module)
    for name in names:  # There are several for a member of a class, such as Order.DoesNotExist.
        found = getattr_static(found, name, None)  # getattr would run properties, and load lazy modules.
    return found
