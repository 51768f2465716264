"""Handlers that child processes can import. They write what they see to files in the folder $NOTES."""

import atexit
import ctypes
import logging
import os
import re
import resource
import signal
import subprocess
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

from nsqmesh import Client, Postpone, Reject, Retry

kept = []


def note(name, *words):
    with open(Path(os.environ["NOTES"], name), "a") as file:
        file.write(" ".join(map(str, words or [os.getpid()])) + "\n")


def exists(name):
    return Path(os.environ["NOTES"], name).exists()


if sys.orig_argv[-6:-5] and "import main" in sys.orig_argv[-6]:  # This is a child.
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    note("children")
    atexit.register(note, "exited")
    note("threads", threading.active_count())
    if exists("starts a worker"):
        Client().work("other", "c", print)
    if exists("broken"):
        raise ImportError("no module named pillow")


class Awkward(Exception):
    """Pickle cannot bring this back."""

    def __init__(self, code, *, lock):
        super().__init__(f"gateway said {code}")
        self.lock = lock


def handle(job):
    """Call the function that the job names."""
    note(job.text, os.getpid(), job.attempts)
    globals()[job.text](job)


def good(_):
    pass


def size(job):
    note("size", len(job.body), job.id, job.last_attempt, job.timestamp.tzinfo)


def retry(_):
    raise Retry("later", 600)


def reject(_):
    raise ExceptionGroup("all", [Reject("bad address")])


def postpone(_):
    raise Postpone(600)


def awkward(_):
    try:
        sys.exit(3)
    except SystemExit:
        raise Awkward(502, lock=threading.Lock())  # noqa: B904


def awaitable(_):
    return (yield)


def segfault(_):
    ctypes.string_at(0)


def killed(_):
    os.kill(os.getpid(), signal.SIGKILL)


def exits(_):
    os._exit(0)


def forks_and_aborts(_):
    if not (pid := os.fork()):
        time.sleep(600)
    note("spawned", pid)
    os.abort()


def forks_and_returns(_):
    if pid := os.fork():
        os.waitpid(pid, 0)


def lacks_memory(_):
    raise OSError from MemoryError()


def leaks(_):
    kept.append(b"x" * 100 * 2**20)


def logs(_):
    logging.getLogger("shop").info("billed")
    logging.getLogger("noisy").info("chatter")
    print("printed")
    os._exit(1)


def obeys(job):
    note("ready")
    job.interrupted.wait()
    raise Postpone(0)


def leaves_a_program(job):
    note("spawned", subprocess.Popen(["sleep", "600"]).pid)
    obeys(job)


def skips(job):
    while job.attempts == 1 and not job.lost:
        time.sleep(0.01)


def waits(_):
    note("ready")
    while not exists("release"):
        time.sleep(0.01)


def unwinds(_):
    try:
        note("spawned", subprocess.Popen(["sleep", "600"], process_group=0).pid)
        note("ready")
        time.sleep(600)
    finally:
        note("unwound")


def swallows(_):
    with suppress(BaseException):
        note("ready")
        time.sleep(600)


def runs_in_c(_):
    note("spawned", subprocess.Popen(["sleep", "600"]).pid)
    note("ready")
    sum(range(10**15))


def holds_the_lock(_):
    note("ready")
    re.match("(a+)+$", "a" * 60 + "b")
