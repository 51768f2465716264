"""Registers the app with Django."""

from django.apps import AppConfig


class _Config(AppConfig):
    name = "nsqmesh.django"
    label = "nsqmesh"  # The default would be "django".
