"""Settings for a laptop. The nodes' addresses come from NSQMESH_ADDRESS, which defaults to 127.0.0.1:4151."""

from pathlib import Path

INSTALLED_APPS = ["shop", "nsqmesh.django"]
TASKS = {
    "default": {
        "BACKEND": "nsqmesh.django.Backend",
        "QUEUES": ["default", "periodic"],
        "OPTIONS": {"results": True},
    }
}

DEBUG = True
SECRET_KEY = "only for this example"
ROOT_URLCONF = "shop.urls"
MIDDLEWARE = ["django.middleware.csrf.CsrfViewMiddleware"]
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}]
DATABASES = {
    "default": {"ENGINE": "django.db.backends.sqlite3", "NAME": Path(__file__).parents[1] / "db.sqlite3"}
}
EMAIL_BACKEND = "django.core.mail.backends.console.EmailBackend"
