"""Runs the tests in a Django project whose only app is `shop`. Each test has topics of its own."""

import itertools
import time

import pytest

# Where Django is missing, "django" is still importable, as the namespace package of this folder.
pytest.importorskip("django.conf", reason="needs Django")

import django
from django.conf import settings
from project import SETTINGS, Project

DATABASE = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}

settings.configure(
    **SETTINGS,
    DATABASES={"default": DATABASE, "other": {**DATABASE}},
    TASKS={"default": {"BACKEND": "nsqmesh.django.Backend"}},
)
django.setup()

numbers = itertools.count()


@pytest.fixture
def bare(node, tmp_path):
    """A project without policies and results."""
    with Project(node, f"p{next(numbers)}x", tmp_path) as project:
        yield project


@pytest.fixture
def project(bare):
    bare.set_up()
    return bare


@pytest.fixture
def far_from_utc():
    """Django gives the process the zone in TIME_ZONE. This one is three and a half hours behind UTC."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "NST3:30")
        time.tzset()
        yield
    time.tzset()
