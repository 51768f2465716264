import asyncio
import os
import signal
import subprocess
import sys
import threading
import time
from contextlib import suppress
from functools import wraps

from api import task
from django.urls import get_urlconf, set_urlconf
from django.utils import timezone, translation
from django.utils.functional import SimpleLazyObject

from nsqmesh import Postpone, Reject

calls = []
release = threading.Event()


class Order:
    class Missing(LookupError):
        pass


def plain():
    calls.append("plain")


lazy = SimpleLazyObject(plain)


def __getattr__(name):
    if name == "computed":
        plain()
    raise AttributeError(name)


def wrapped(inner):
    return wraps(inner.func)(lambda: inner.enqueue())


@wrapped
@task
def hidden():
    pass


@task
def echo(*args, **kwargs):
    calls.append([args, kwargs])
    return [args, kwargs]


@task
def clear(first, second):
    first.clear()
    second.clear()


@task
async def echo_async(word):
    await asyncio.sleep(0)
    return word


@task(takes_context=True)
def note_context(context):
    calls.append(context)
    return time.time()


@task(takes_context=True)
def flaky(context, failures, padding=""):
    calls.append(context.attempt)
    if len(calls) <= failures:
        raise Order.Missing(f"\ud800 {padding} not yet")
    return context.attempt


@task(takes_context=True)
def raise_once(context, name):
    calls.append(context.attempt)
    if len(calls) == 1:
        raise {
            "Reject": Reject("never"),
            "Postpone": Postpone(0),
            "group": ExceptionGroup("all", [Reject("never")]),
            "SystemExit": SystemExit(1),
        }[name]


@task
def produce(kind, padding=""):
    calls.append(kind)
    return {
        "object": object(),
        "bytes": b"\xff",
        "nan": float("nan"),
        "huge": "x" * 2_000_000,
        "large": "é" * 400_000,
    }[kind]


@task(takes_context=True)
def hold(context, fails=False):
    calls.append(context.attempt)
    release.wait()
    if fails:
        raise OSError("too late")
    return "released"


@task
def slow(seconds):
    print("began\n", end="")  # In two writes, the output of another thread could split the line.
    time.sleep(seconds)


@task
def crash():
    if not calls:  # Only the process of the tests has any.
        os._exit(9)
    release.wait()


@task
async def slow_async(seconds):
    sys.stdout = open(1, "w", closefd=False)  # noqa: SIM115 - This one has a buffer.
    print("printed")
    os.write(1, b"began\n")
    await asyncio.sleep(seconds)


@task
def convert():
    """Its child process gets the signal of a stop, a moment before the worker does."""
    while signal.getsignal(signal.SIGINT) is signal.default_int_handler:  # The worker is still starting.
        time.sleep(0.01)
    try:
        subprocess.run("kill $$", shell=True, check=True)
    finally:
        os.kill(os.getpid(), signal.SIGTERM)


def _move_abroad():
    before = [translation.get_language(), timezone.get_current_timezone_name(), get_urlconf()]
    translation.activate("de")
    timezone.activate("Asia/Tokyo")
    set_urlconf("shop.urls")
    return before


@task
def move_abroad():
    return _move_abroad()


@task
async def move_abroad_async():
    return _move_abroad()


@task
def swallow():
    with suppress(BaseException):
        time.sleep(600)
