"""One job leaves nothing to the next."""

import asyncio
import decimal
import gc
import logging
import threading
from contextvars import ContextVar

import pytest
from harness import PATIENCE, await_interruption_unseen, wait

from nsqmesh import AsyncClient, _time_limit
from nsqmesh._framework import Framework

tenant = ContextVar("tenant", default="nobody")


@pytest.fixture(autouse=True)
def no_collector():
    gc.disable()
    yield
    gc.enable()


def test_a_context_variable_ends_with_its_job_and_the_log_of_its_failure(mesh, queue, caplog):
    seen, logged = [], []

    def handler(job):
        seen.append(tenant.get())
        tenant.set(job.text)
        assert job.text != "ann"

    caplog.handler.addFilter(note := lambda _: logged.append(tenant.get()))
    try:
        queue.put("ann", "bob", "cleo")
        mesh.work(queue.topic, "c", handler)
        queue.await_count("finish", 2)
    finally:
        caplog.handler.removeFilter(note)
    assert (seen, logged) == (["nobody"] * 3, ["ann"])


def test_the_rounding_of_decimal_stays_with_a_thread(mesh, queue):
    rounded = []

    def handler(job):
        if job.text == "first":
            decimal.setcontext(decimal.Context(rounding=decimal.ROUND_HALF_UP))
        rounded.append(str(decimal.Decimal("0.125").quantize(decimal.Decimal("0.01"))))

    queue.put("first", "second")
    mesh.work(queue.topic, "c", handler)
    queue.await_count("finish", 2)
    assert rounded == ["0.13", "0.13"]


def test_only_the_clients_of_django_stay_with_a_thread(mesh, queue):
    connections = pytest.importorskip("django.utils.connection")
    request, made, seen = pytest.importorskip("asgiref.local").Local(), [], []

    class Clients(connections.BaseConnectionHandler):
        def create_connection(self, alias):
            made.append(alias)
            return object()

    class SearchClients(Clients):
        pass

    def handler(job):
        seen.append((clients["search"], getattr(request, "user", None)))
        request.user = job.text

    clients = SearchClients({"search": {}})
    queue.put("ann", "bob")
    mesh.work(queue.topic, "c", handler)
    queue.await_count("finish", 2)
    assert (made, seen[1]) == (["search"], (seen[0][0], None))


def in_transaction(events):
    try:
        yield
    finally:
        events.append(("closed", threading.current_thread()))


def fail_plainly(events, _job=None):
    rows = in_transaction(events)
    next(rows)
    raise ValueError("a bad row")


def fail_after_retries(events, _):
    try:
        fail_plainly(events)
    except ValueError as error:
        last = error
    raise OSError from last


def fail_in_a_group(events, _):
    errors = [KeyError()]
    try:
        fail_plainly(events)
    except ValueError as error:
        errors.append(error)
    raise ExceptionGroup("rows", errors)


def return_late(events, job):
    rows = in_transaction(events)
    next(rows)
    await_interruption_unseen(job)


@pytest.mark.parametrize("first", [fail_plainly, fail_after_retries, fail_in_a_group, return_late])
def test_a_generator_is_closed_on_its_thread_before_the_next_job(mesh, queue, caplog, monkeypatch, first):
    """The captured log keeps each exception, and reads the variables of its frames as error trackers do."""
    events = []

    def handler(job):
        events.append((job.text, threading.current_thread()))
        if job.text == "first":
            first(events, job)

    def read_variables(record):
        trace = record.exc_info and record.exc_info[2]
        while trace:
            _, trace = trace.tb_frame.f_locals, trace.tb_next
        return True

    monkeypatch.setattr(_time_limit, "_GRACE", 600)
    monkeypatch.setattr(logging.getLogger("nsqmesh"), "filters", [read_variables])
    queue.put("first", "second")
    mesh.work(queue.topic, "c", handler, time_limit=1 if first is return_late else None)
    wait(lambda: "second" in dict(events))
    assert events == [(event, events[0][1]) for event in ("first", "closed", "second")]


def test_the_exception_of_a_framework_is_not_kept(mesh, queue, monkeypatch):
    events = []

    class Tasks(Framework):
        describe = retries_of = record_death = None

        def __call__(self, job, decide):
            events.append((job.text, threading.current_thread()))
            rows = in_transaction(events)
            next(rows)
            try:
                raise ValueError(rows)
            except ValueError as error:
                decide(error)
                raise

    monkeypatch.setattr(logging.getLogger("nsqmesh"), "disabled", True)  # A captured record would keep it.
    queue.put("first", "second")
    mesh.work(queue.topic, "c", Tasks())
    wait(lambda: "second" in dict(events))
    assert events[:3] == [(event, events[0][1]) for event in ("first", "closed", "second")]


def test_a_failed_task_closes_its_generator_but_no_coroutine_that_waits(node, queue):
    events = []

    async def read_for_all(reply, go_on):
        try:
            raise ConnectionResetError
        except OSError as error:
            reply.set_exception(error)
        await go_on.wait()
        return "still reading"

    async def main():
        reply, go_on = asyncio.Future(), asyncio.Event()
        reader = asyncio.create_task(read_for_all(reply, go_on))

        async def handler(_):
            rows = in_transaction(events)
            next(rows)
            await reply

        async with AsyncClient(node.address, timeout=600) as mesh:
            await mesh.work(queue.topic, "c", handler)
            await asyncio.to_thread(wait, lambda: events)
        go_on.set()
        return await asyncio.wait_for(reader, PATIENCE)

    queue.put("x")
    assert asyncio.run(main()) == "still reading"
