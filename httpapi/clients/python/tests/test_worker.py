import asyncio
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest.mock import Mock

import pytest
from harness import LAST_RELEASE, PATIENCE, Exchange, Queue, raising, start_node, wait

from nsqmesh import AsyncClient, Client, Job, Postpone, Reject, Retry


def charge(_):
    raise ConnectionRefusedError("no database")


def bill(job):
    try:
        charge(job)
    except OSError as error:
        raise RuntimeError("错\ud800" * 100_000 + "the end") from error


class Unprintable(Exception):
    def __str__(self):
        raise ValueError

    def __getattr__(self, name):
        raise KeyError(name)


class Busy(Retry):
    def __init__(self):
        pass


def test_a_slow_job_holds_up_no_other_and_nothing_is_prefetched(mesh, queue):
    release, running = threading.Event(), []
    queue.put("slow", *["quick"] * 20)
    mesh.work(
        queue.topic,
        "c",
        lambda job: job.text == "quick" or running.append(job) or release.wait(PATIENCE),
        concurrency=2,
    )
    queue.await_count("finish", 20)
    queue.put(*["slow"] * 5)
    wait(lambda: len(running) == 2)
    assert (queue.count("in_flight"), queue.count("finish")) == (2, 20)
    release.set()
    queue.await_count("finish", 26)


def test_one_poll_serves_all_handlers_and_finishes_share_requests(proxied, proxy, queue):
    done = []
    proxy.faults["/finish"] = lambda exchange: wait(lambda: len(done) == 50) and exchange.pass_on()
    queue.put(*"x" * 50)
    wait(lambda: queue.stats()["depth"] == 50)
    proxied.work(queue.topic, "c", done.append, concurrency=50, name="billing-1")
    queue.await_count("finish", 50)
    assert len(proxy.requests("/finish")) < 25
    idle = {
        "topic": queue.topic,
        "channel": "c",
        "client_id": "billing-1",
        "timeout": "60000ms",
        "max": "50",
        "wait": "5s",
    }
    wait(lambda: proxy.seen[-1].query == idle)


@pytest.mark.parametrize(
    ("handler", "route", "delay", "error"),
    [
        (raising(Retry("busy", 600)), "/fail", "600000ms", "busy"),
        (raising(Reject("negative total")), "/reject", None, "negative total"),
        (raising(Postpone(600)), "/postpone", "600000ms", ""),
        (lambda job: job.json(), "/fail", None, "JSONDecodeError: Expecting value"),
        (lambda job: ThreadPoolExecutor().submit(charge, job), "/fail", None, "ConnectionRefusedError"),
        (lambda _: sys.exit(0), "/fail", None, "SystemExit: 0"),
        (raising(Busy()), "/fail", None, "Busy"),
        (raising(Unprintable()), "/fail", None, "Unprintable"),
        (raising(ExceptionGroup("tasks", [KeyError("k")])), "/fail", None, "KeyError: 'k'; then"),
        (lambda _: asyncio.sleep(0), "/fail", None, "TypeError: Client cannot await"),
        (lambda _: (n for n in [1]), "/fail", None, "TypeError: a handler must not be a generator"),
    ],
)
@pytest.mark.filterwarnings("ignore:coroutine.*never awaited")
def test_a_handler_decides_what_becomes_of_its_job(proxied, proxy, queue, handler, route, delay, error):
    queue.put("x")
    proxied.work(queue.topic, "c", handler)
    query = wait(lambda: proxy.requests(route))[0].query
    assert query.get("delay") == delay
    assert query.get("error", "").startswith(error)
    queue.await_count("in_flight", 0)
    queue.await_count("deferred", 0 if route == "/reject" else 1)
    assert not proxy.requests("/finish")


def test_an_error_arrives_with_its_cause_first_and_its_whole_trace(proxied, proxy, queue, caplog):
    queue.put("x")
    proxied.work(queue.topic, "c", bill)
    assert queue.await_error()["error"].startswith(
        "ConnectionRefusedError: no database; then RuntimeError: 错"
    )
    for text in queue.await_trace(), caplog.text:
        assert all(part in text for part in ("in charge", "in bill", "the end"))
    assert len(proxy.requests("/fail")[0].path) < 7000


def test_an_error_arrives_although_python_cannot_print_it(mesh, queue, monkeypatch, caplog):
    monkeypatch.setattr(traceback, "format_exception", Mock(side_effect=KeyError))
    monkeypatch.setattr(traceback, "print_exception", Mock(side_effect=KeyError))
    queue.put("x")
    mesh.work(queue.topic, "c", charge)
    for text in queue.await_trace(), caplog.text:
        assert "in charge" in text


def test_the_short_error_begins_with_the_frame_that_raised(proxied, proxy, queue):
    queue.put("x")
    proxied.work(queue.topic, "c", lambda job: charge(job))
    assert wait(lambda: proxy.requests("/fail"))[0].query["error"].splitlines()[1].endswith("in charge")


def test_a_node_of_the_last_release_gets_finishes_and_errors(tmp_path, caplog):
    with start_node(tmp_path, program=LAST_RELEASE) as node, Client(node.address) as mesh:
        queue = Queue(node, "t")
        mesh.publish_many("t", ["good", "bad"])
        mesh.work("t", "c", lambda job: job.text == "good" or bill(job))
        assert queue.await_error()["error"].startswith("ConnectionRefusedError")
        queue.await_count("finish", 1)
    assert "lost job" not in caplog.text


def test_jobs_are_touched_while_a_handler_blocks_the_event_loop(proxy, queue):
    async def block(_):
        wait(lambda: len(proxy.requests("/touch")) >= 6)  # That takes longer than msg_timeout.

    async def main():
        async with AsyncClient(proxy.address) as mesh:
            await mesh.work(queue.topic, "c", block, concurrency=2, msg_timeout=6)
            await asyncio.to_thread(queue.await_count, "finish", 2)

    queue.put("x", "y")
    asyncio.run(main())
    assert queue.count("timeout") == 0


def test_a_failed_touch_is_repeated_before_the_next_is_due(proxied, proxy, queue, caplog):
    proxy.faults["/touch"] = lambda exchange: exchange.respond(502, b"")
    queue.put("x")
    proxied.work(queue.topic, "c", lambda _: wait(lambda: proxy.requests("/touch")[1:]), msg_timeout=12)
    queue.await_count("finish", 1)
    assert "failed to touch" not in caplog.text


def test_a_loss_by_late_touches_names_msg_timeout(proxied, proxy, queue, caplog):
    def refuse(exchange):
        proxy.faults["/touch"] = refuse
        exchange.respond(503, b"")

    proxy.faults["/touch"] = refuse
    queue.put("x")
    proxied.work(queue.topic, "c", lambda _: wait(lambda: queue.count("timeout")), msg_timeout=1)
    wait(lambda: "raise msg_timeout" in caplog.text)


@pytest.mark.parametrize("fault", [Exchange.lose_response, lambda exchange: exchange.respond(429, b"")])
def test_an_answer_is_repeated_and_that_is_no_loss(proxied, proxy, queue, caplog, fault):
    proxy.faults["/finish"] = fault
    queue.put("x")
    proxied.work(queue.topic, "c", id)
    queue.await_count("finish", 1)
    proxied.close()
    assert len(proxy.requests("/finish")) == 2
    assert not caplog.records


@pytest.mark.parametrize("response", [(401, b""), (404, b""), (503, b""), (200, b'{"messages": [{}]}')])
def test_a_started_worker_never_gives_up(proxied, proxy, queue, caplog, response):
    proxied.work(queue.topic, "c", id)
    proxy.faults["/receive"] = lambda exchange: exchange.respond(*response)
    wait(lambda: "keeps trying" in caplog.text)
    queue.put("x")
    queue.await_count("finish", 1)


class AsyncCallable:
    async def __call__(self, _):
        await asyncio.sleep(0)
        raise Reject("awaited")


async def forgets_to_await(job):
    return AsyncCallable()(job)


@pytest.mark.parametrize("handler", [AsyncCallable(), AsyncCallable().__call__, lambda _: (yield), None])
def test_a_handler_that_would_not_run_is_refused(mesh, queue, handler):
    with pytest.raises(TypeError):
        mesh.work(queue.topic, "c", handler)


@pytest.mark.parametrize(
    "handler",
    [AsyncCallable(), lambda job: AsyncCallable()(job), forgets_to_await, raising(Reject("awaited"))],
)
def test_the_async_client_takes_each_kind_of_handler(node, queue, handler):
    async def main():
        async with AsyncClient(node.address) as mesh:
            await mesh.publish_many(queue.topic, ["x"])
            worker = await mesh.work(queue.topic, "c", handler)
            error = await asyncio.to_thread(queue.await_error)
            await worker.stop()
            return error

    assert asyncio.run(main())["error"] == "awaited"


def test_the_recipe_for_django_runs_on_the_thread_of_its_job(mesh, queue):
    """Django's connections belong to a thread, so only that thread can drop them."""
    blocks = (Path(__file__).parents[1] / "README.md").read_text().split("```")
    recipe = next(block for block in blocks if "drop_stale_connections" in block).removeprefix("python")
    threads, django = [], Mock()
    connection = Mock(in_atomic_block=False)
    connection.close_if_unusable_or_obsolete = lambda: threads.append(threading.current_thread())
    django.db.connections.all.return_value = [connection]
    names = {
        "django": django,
        "Job": Job,
        "bill": lambda job: charge(threads.append(threading.current_thread())),
    }
    exec(recipe, names)
    queue.put("x")
    mesh.work(queue.topic, "c", names["handler"])
    assert queue.await_error()["error"].startswith("ConnectionRefusedError")
    assert threads == [threads[0]] * 3
