"""Handlers that log, in a module that sets logging up on import as $SETUP says."""

import atexit
import collections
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


def add_tenant(record):
    record.tenant = tenant.get()
    return True


def add_prefix(record):
    record.msg = f"<{tenant.get()}> {record.msg}"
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
    log.addFilter(add_prefix)
    logging.root.handlers[0].addFilter(add_tenant)
    logging.root.handlers[0].setFormatter(WithTenant("%(tenant)s %(message)s"))
elif setup == "disabling" and IS_CHILD:
    logging.config.dictConfig({"version": 1})
elif setup == "broken" and IS_CHILD:
    log.warning("no database")
    raise ImportError
if IS_CHILD and setup in ("basic", "dict"):
    log.debug("chatter")
    log.warning("importing 4111")
    atexit.register(log.warning, "exiting 4111")


@dataclasses.dataclass
class Card:
    number: str


class Vault(dict):
    def __repr__(self):
        return "<vault>"


class Broken:
    def __str__(self):
        raise ValueError


def handle(job):
    globals()[job.text]()


def charges():
    log.debug("chatter")
    log.warning("charged %s", 4111)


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
    log.warning("billed")
    tenant.set(threading.Lock())
    log.warning("unknown")


def sets_logging_up():
    logging.basicConfig(format="own %(message)s", stream=sys.stdout)
    log.warning("charged %s", 4111)


def adds_a_filter():
    log.addFilter(lambda record: record.msg != "dropped")
    logging.getLogger("shop.quiet").setLevel("ERROR")
    logging.getLogger("shop.quiet").warning("chatter")
    log.warning("dropped")
    log.warning("kept")


def has_a_password():
    class Number(int):
        pass

    log.warning("%s %r %d %.1f", "hunter2", Card("1"), Number(7), decimal.Decimal("1.25"))
    log.warning("%(password)s", collections.OrderedDict(password="hunter2"))
    log.warning("%s %s", Vault(password="hunter2"), 1)


def has_odd_values():
    class Amount:
        def __float__(self):
            return 1.5

    nested, circle = [], []
    for _ in range(100_000):
        nested = [nested]
    circle += [circle] * 100
    extra = {"card": Card("4111"), "lock": threading.Lock(), "tags": {"a": [1, lambda: 0]}}
    log.warning("%.1f", Amount(), extra=extra)
    log.warning({"event": "paid"})
    log.warning("deep", extra={"nested": nested, "circle": circle, "broken": Broken()})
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
