"""A Django project with one empty task, for a worker and a publisher. This module is also its settings."""

import os
import sys
from collections.abc import Callable
from typing import Any

from common import Order, open_celery

argument, address, url = sys.argv[1:4]
library, keeps_results = argument.removesuffix("+results"), argument.endswith("+results")

if library == "nsqmesh":
    INSTALLED_APPS = ["nsqmesh.django"]
    options = {"nodes": url, "prefix": "bench", "results": keeps_results}
    TASKS = {"default": {"BACKEND": "nsqmesh.django.Backend", "OPTIONS": options}}


def open_project(function: Callable[[Order], None]) -> tuple[Callable[[Order], object], Any]:
    """Declares a task. Returns the call that enqueues it, and Celery's application or None."""
    import django

    os.environ["DJANGO_SETTINGS_MODULE"] = __name__  # Celery too then tends Django's connections.
    django.setup()
    if library == "nsqmesh":
        from django.tasks import task

        vars(sys.modules[function.__module__])[function.__name__] = declared = task(function)
        return declared.enqueue, None
    app = open_celery(address, keeps_results=keeps_results)
    return app.task(name="bill")(function).delay, app
