"""Django's tasks, or before Django 6 their backport, which has the same API since its release 0.12."""

import sys
import weakref
from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any, Final

_BACKPORT: Final = "django_tasks"


def _choose_package() -> str:
    if find_spec("django.tasks"):
        return "django.tasks"
    version = getattr(import_module(_BACKPORT), "__version__", "") if find_spec(_BACKPORT) else ""
    if [int(part) for part in version.split(".")[:2] if part.isdigit()] < [0, 12]:
        raise ImportError("nsqmesh.django needs Django 6, or Django 5.2 with django-tasks 0.12 or later")
    return _BACKPORT


_package: Final = _choose_package()
_base, _exceptions, _signals = (
    import_module(f"{_package}.{one}") for one in ("base", "exceptions", "signals")
)

if TYPE_CHECKING:  # Only an import gives a name that can be a type.
    from django.tasks import Task as Task
    from django.tasks import TaskResult as TaskResult
    from django.tasks.backends.base import BaseTaskBackend as BaseTaskBackend
    from django.tasks.base import TaskError as TaskError
else:
    Task, TaskResult, TaskError = _base.Task, _base.TaskResult, _base.TaskError
    BaseTaskBackend = import_module(f"{_package}.backends.base").BaseTaskBackend

TaskContext, TaskResultStatus = _base.TaskContext, _base.TaskResultStatus
DEFAULT_TASK_BACKEND_ALIAS = _base.DEFAULT_TASK_BACKEND_ALIAS
DEFAULT_TASK_PRIORITY = _base.DEFAULT_TASK_PRIORITY
InvalidTask = getattr(_exceptions, "InvalidTask", None) or _exceptions.InvalidTaskError
TaskResultDoesNotExist = _exceptions.TaskResultDoesNotExist
task_enqueued, task_started, task_finished = (
    _signals.task_enqueued,
    _signals.task_started,
    _signals.task_finished,
)
task_backends = import_module(_package).task_backends
normalize_json = import_module(
    f"{_BACKPORT}.utils" if _package == _BACKPORT else "django.utils.json"
).normalize_json


def unheard_receivers() -> list[str]:
    """Return the receivers that an upgrade to Django 6 has silenced, as only its own signals are sent."""
    backport = sys.modules.get(f"{_BACKPORT}.signals")
    if not backport or backport is _signals:
        return []
    signals = (getattr(backport, name, None) for name in ("task_enqueued", "task_started", "task_finished"))
    receivers: list[Any] = [entry[1] for signal in signals if signal for entry in signal.receivers]
    alive = filter(None, (one() if isinstance(one, weakref.ref) else one for one in receivers))
    names = {f"{getattr(one, '__module__', '')}.{getattr(one, '__qualname__', one)}" for one in alive}
    return sorted(name for name in names if not name.startswith(f"{_BACKPORT}."))
