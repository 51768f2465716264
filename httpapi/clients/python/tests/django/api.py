"""Django's tasks, or under Django 5.2 their backport, as a project would import them."""

from importlib import import_module
from importlib.util import find_spec

PACKAGE = "django.tasks" if find_spec("django.tasks") else "django_tasks"
IS_BACKPORT = PACKAGE == "django_tasks"

_top, _base, _exceptions, _signals = (
    import_module(PACKAGE + module) for module in ("", ".base", ".exceptions", ".signals")
)

task, task_backends, default_task_backend = _top.task, _top.task_backends, _top.default_task_backend
Task = _base.Task
InvalidTask = getattr(_exceptions, "InvalidTask", None) or _exceptions.InvalidTaskError
TaskResultDoesNotExist, TaskResultMismatch = (
    _exceptions.TaskResultDoesNotExist,
    _exceptions.TaskResultMismatch,
)
task_enqueued, task_started, task_finished = (
    _signals.task_enqueued,
    _signals.task_started,
    _signals.task_finished,
)
