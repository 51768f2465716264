"""Handlers that log, in a module that sets logging up on import as $SETUP says."""

import atexit
import contextvars
import ctypes
import dataclasses
import decimal
import logging
import logging.config
import os
import sys
import threading
import time
import warnings

from handlers import IS_CHILD, Awkward, exists, note

log = logging.getLogger("shop")
tenant = contextvars.ContextVar("tenant", default="nobody")
request = threading.local()
secrets = []


def add_context(record):
    record.user = getattr(request, "user", "-")
    record.msg = f"[{record.user}] {record.msg}"
    return True


def mask_secrets(record):
    for secret in secrets:
        record.msg = record.msg.replace(secret, "***")
    return True


class WithTenant(logging.Formatter):
    def format(self, record):
        bound = [value for one, value in contextvars.copy_context().items() if one.name == "bound"]
        return f"{tenant.get()} {bound} {super().format(record)}"


setup = os.environ.get("SETUP")
if setup == "basic":
    logging.basicConfig(level="DEBUG", format="%(message)s", stream=sys.stdout, force=True)
elif setup == "dict":
    logging.config.dictConfig(
        {
            "version": 1,
            "handlers": {"out": {"class": "logging.StreamHandler", "stream": "ext://sys.stdout"}},
            "loggers": {"shop": {"handlers": ["out"], "level": "DEBUG", "propagate": False}},
        }
    )
elif setup == "context":
    logging.basicConfig(stream=sys.stdout)
    logging.root.handlers[0].filters += add_context, mask_secrets
    logging.root.handlers[0].setFormatter(WithTenant("%(user)s %(message)s"))
if IS_CHILD and setup in ("basic", "dict"):
    log.debug("chatter")
    log.warning("importing 4111")
    atexit.register(log.warning, "exiting 4111")


@dataclasses.dataclass
class Card:
    number: str


class Rows:
    """Is lazy, as a QuerySet is."""

    def __iter__(self):
        return iter(())

    def __getstate__(self):
        note("loaded")

    def __repr__(self):
        return "<rows>"


class Scratch:
    def __del__(self):
        """This could remove a folder, so the parent must have no copy."""

    def __repr__(self):
        return "<scratch>"


def handle(job):
    globals()[job.text]()


def charges():
    log.debug("chatter")
    log.warning("charged %s", 4111)


def informs():
    log.info("billed")


def uses_libraries():
    class Chatty(logging.Logger):
        def chat(self):
            self.info("chatting")

    logging.getLogger("tool.part").info("working")
    logging.setLoggerClass(Chatty)
    logging.getLogger("library").chat()


def warns():
    warnings.warn("card 4111 expires", stacklevel=1)


def knows_its_context():
    tenant.set("acme")
    contextvars.ContextVar("bound").set(17)
    request.user = "ann"
    secrets.append("hunter2")
    log.warning("hunter2 and swordfish")


def sets_logging_up():
    logging.basicConfig(format="own %(message)s", stream=sys.stdout)
    log.warning("charged %s", 4111)


def keeps_a_file():
    log.addHandler(file := logging.FileHandler(os.path.join(os.environ["NOTES"], "file")))
    log.addFilter(lambda record: record.msg != "dropped")
    log.warning("dropped")
    log.warning("kept")
    file.close()


def has_odd_values():
    class Number(int):
        pass

    import this_job_alone

    nested = []
    for _ in range(100_000):
        nested = [nested]
    extra = {"card": Card("4111"), "lock": threading.Lock(), "tags": {"a": [1, lambda: 0]}}
    log.warning("%(sum).1f by %(card)r", {"sum": decimal.Decimal("1.25"), "card": Card("4111")}, extra=extra)
    log.warning("%d items", Number(7))
    log.warning({"event": "paid"})
    log.warning("%s %r %s", Rows(), Scratch(), this_job_alone.Thing())
    log.warning("deep", extra={"nested": nested})
    logging.getLogger("shop.job17").warning("x" * 300_000)


def logs_errors():
    try:
        try:
            {}["sku"]
        except KeyError as error:
            raise ExceptionGroup("both", [Awkward(502, lock=threading.Lock()), error]) from error
    except ExceptionGroup:
        log.exception("failed")


def logs_from_everywhere():
    def write(letter):
        for _ in range(20):
            log.warning(letter * 20_000)

    if not (pid := os.fork()):
        write("f")
        os._exit(0)
    thread = threading.Thread(target=write, args=("t",))
    thread.start()
    write("m")
    thread.join()
    os.waitpid(pid, 0)


def crashes():
    for number in range(50):
        log.warning("step %d", number)
    ctypes.string_at(0)


def hangs():
    log.warning("hanging")
    note("ready")
    while not exists("release"):
        time.sleep(0.01)
