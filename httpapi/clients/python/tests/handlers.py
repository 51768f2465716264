"""Handlers that child processes can import. They write what they see to files in the folder $NOTES."""

import atexit
import ctypes
import errno
import io
import logging
import mmap
import multiprocessing
import os
import re
import resource
import signal
import subprocess
import sys
import threading
import time
from contextlib import suppress
from contextvars import ContextVar
from multiprocessing import resource_tracker
from multiprocessing.shared_memory import SharedMemory
from pathlib import Path

from nsqmesh import Client, Postpone, Reject, Retry

kept = []
tenant = ContextVar("tenant", default="nobody")


def note(name, *words):
    with open(Path(os.environ["NOTES"], name), "a") as file:
        file.write(" ".join(map(str, words or [os.getpid()])) + "\n")


def exists(name):
    return Path(os.environ["NOTES"], name).exists()


IS_CHILD = any("_child import main" in word for word in sys.orig_argv)

if IS_CHILD:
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


def quits(job):
    note("spawned", subprocess.Popen(["sleep", "600"]).pid)
    note("ready")
    job.interrupted.wait()


def never_asks(job):
    note("ready")
    while not job.interrupted._flag:  # This does not count as asking.
        time.sleep(0.01)


def sets_a_tenant(_):
    note("tenant", tenant.get())
    tenant.set("acme")


def fails_in_a_generator(_):
    def rows():
        try:
            yield 1
        finally:
            note("order", "closed")

    held = rows()
    next(held)
    kept.append(error := Reject("a bad row"))
    raise error


def follows(_):
    note("order", "next")


CHANGES = {
    "working directory": lambda: os.chdir(os.environ["NOTES"]),
    "environment": lambda: os.environ.update(TENANT="acme"),
    "umask": lambda: os.umask(0o057),
    "standard streams": lambda: setattr(sys, "stdout", io.StringIO()),
    "alarm": lambda: signal.alarm(600),
    "periodic alarm": lambda: signal.setitimer(signal.ITIMER_REAL, 600, 600),
    "timer": lambda: (timer := threading.Timer(600, os.abort), setattr(timer, "daemon", True), timer.start()),
}


def changes(_):
    CHANGES[os.environ["CHANGE"]]()


def changes_and_fails(job):
    changes(job)
    reject(job)


def changes_and_quits(job):
    changes(job)
    note("ready")
    job.interrupted.wait()


def leaks_descriptors(_):
    resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
    with suppress(OSError):
        while True:
            os.open(os.devnull, os.O_RDONLY)


def leaks_all_but_a_few(job):
    leaks_descriptors(job)
    for descriptor in 30, 56, 63:
        os.close(descriptor)


def lacks_descriptors(_):
    raise Reject("no file") from OSError(errno.EMFILE, "Too many open files")


def maps_a_file(_):
    with open(Path(os.environ["NOTES"], "large"), "wb+") as file:
        file.truncate(100 * 2**20)
        kept.append(mapped := mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ))
    sum(mapped[::4096])


def starts_a_program(_):
    kept.append(subprocess.Popen(["sleep", "600"]))


def starts_a_thread(_):
    threading.Thread(target=time.sleep, args=(600,)).start()


def uses_a_pool(_):
    with multiprocessing.get_context("forkserver").Pool(1) as pool:
        pool.apply(abs, [1])


def holds_memory(job):
    kept.append(memory := SharedMemory(create=True, size=1))
    note("memory", memory.name)
    if exists("as joblib"):  # Its tracker is in the child's group.
        reading, writing = os.pipe()
        kept.append(other := SharedMemory(create=True, size=1))
        resource_tracker.unregister(other._name, "shared_memory")
        command = [
            sys.executable,
            "-c",
            f"from multiprocessing.resource_tracker import main; main({reading})",
        ]
        kept.append(subprocess.Popen(command, pass_fds=[reading]))
        os.write(writing, f"REGISTER:{other._name}:shared_memory\n".encode())
        note("memory", other.name)
    runs_in_c(job)


def describes_itself(_):
    note("itself", Path("/proc/self/oom_score_adj").read_text().strip(), sys.get_int_max_str_digits())
