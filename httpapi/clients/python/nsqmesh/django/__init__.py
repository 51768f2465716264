"""A backend for Django's tasks. With this app in INSTALLED_APPS, `manage.py nsqmesh_worker` runs them."""

from ._backend import Backend
from ._retries import retries

__all__ = ["Backend", "retries"]
