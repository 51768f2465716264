"""A job stays with its worker through an outage, until its time limit or a cancel ends it."""

import asyncio
import json
import threading
import time

import handlers
import pytest
from children import is_alive, notes  # noqa: F401
from harness import LAST_RELEASE, PATIENCE, Proxy, Queue, raising, start_node, wait

from nsqmesh import AsyncClient, Client, Postpone, Reject, RequestError, _in_flight, _time_limit


def keep_failing(proxy, route, fault):
    """Give all requests of a route to a fault, until the returned event is set."""
    is_over = threading.Event()

    def serve(exchange):
        if is_over.is_set():
            return exchange.pass_on()
        proxy.faults[route] = serve
        return fault(exchange)

    proxy.faults[route] = serve
    return is_over


def call_gone(exchange):
    receipts = exchange.query.get("receipt") or exchange.body.decode()
    stale = [{"receipt": receipt, "cause": "node_gone"} for receipt in receipts.split()]
    exchange.respond(410, json.dumps({"stale": stale}).encode())


def call_cancelled(exchange):
    """The node still has the job, and so counts whatever answer follows."""
    exchange.respond(200, json.dumps({"stale": [], "cancelled": exchange.body.decode().split()}).encode())


def assert_ended_quietly(queue, caplog):
    queue.await_count("finish", 1)
    wait(lambda: "was cancelled, and has ended" in caplog.text)
    assert (queue.count("requeue"), queue.count("postpone")) == (0, 0)
    assert not [record for record in caplog.records if record.levelname == "ERROR" or record.exc_info]


@pytest.mark.parametrize("error", [None, OSError("cut off"), Reject("no"), Postpone(0)])
def test_a_cancelled_job_just_ends(proxied, proxy, queue, caplog, error):
    def handler(job):
        assert job.interrupted.wait(PATIENCE)
        if error:
            raise error

    proxy.faults["/touch"] = call_cancelled
    queue.put("x")
    proxied.work(queue.topic, "c", handler, msg_timeout=6)
    assert_ended_quietly(queue, caplog)


def test_a_cancel_ends_a_task(proxy, queue, caplog):
    async def handler(_):
        await asyncio.sleep(600)

    async def main():
        async with AsyncClient(proxy.address, timeout=600) as mesh:
            await mesh.work(queue.topic, "c", handler, msg_timeout=6)
            await asyncio.to_thread(assert_ended_quietly, queue, caplog)

    proxy.faults["/touch"] = call_cancelled
    queue.put("x")
    asyncio.run(main())


def test_a_cancel_with_interrupt_unwinds_a_process(mesh, queue, notes, caplog):  # noqa: F811
    queue.put('{"id": 7}')
    mesh.work(queue.topic, "c", handlers.unwinds, processes=1)
    wait(lambda: notes("ready"))
    assert mesh.cancel(queue.topic, 7, field="/id", interrupt=True) == "running"
    wait(lambda: "was cancelled, and has ended" in caplog.text)
    wait(lambda: queue.count("in_flight") == 0)
    assert notes("unwound") and not is_alive(notes.pids("spawned")[0])
    assert len(notes("ready")) == 1 and "failed" not in caplog.text
    assert mesh.cancel(queue.topic, 7, field="/id") == "unknown"


@pytest.mark.parametrize("reaches_limit", [False, True])
def test_a_thread_that_ignores_a_cancel_is_stuck_only_after_its_limit(
    proxied, proxy, queue, caplog, monkeypatch, reaches_limit
):
    jobs, is_late, release = [], threading.Event(), threading.Event()
    monkeypatch.setattr(
        _time_limit, "_has_outlasted", lambda delivery, _: delivery.state == "overdue" or is_late.is_set()
    )
    proxy.faults["/touch"] = call_cancelled
    queue.put("x")
    proxied.work(queue.topic, "c", lambda job: jobs.append(job) or release.wait(PATIENCE), msg_timeout=6)
    wait(lambda: len(proxy.requests("/touch")) > 1)
    assert jobs[0].interrupted.is_set() and not jobs[0].lost and not proxy.requests("/finish")
    (is_late if reaches_limit else release).set()
    queue.await_count("finish", 1)
    wait(lambda: ("is stuck" if reaches_limit else "has ended") in caplog.text)
    release.set()
    assert not queue.count("requeue")


def test_a_cancel_by_a_field_needs_a_node_that_knows_it(tmp_path):
    with start_node(tmp_path, program=LAST_RELEASE) as node, Client(node.address, timeout=600) as mesh:
        Queue(node, "t").set_policy({"unique": "/name", "durability": "fsync"})
        assert mesh.cancel("t", 7, interrupt=True) == "unknown"
        with pytest.raises(RequestError, match="ignored the field /id"):
            mesh.cancel("t", 7, field="/id")
        with pytest.raises(RequestError, match="ignored the field /id"):
            mesh._search("t", "/id", 7)
        with pytest.raises(ValueError, match="JSON pointer"):
            mesh.cancel("t", 7, field="")


@pytest.mark.parametrize(("max_timeout_ms", "limit"), [(100, "0.5"), (700, "0.7")])
def test_the_default_limit_is_at_least_the_maximum_of_the_node(
    proxied, proxy, queue, monkeypatch, max_timeout_ms, limit
):
    def tell_maximum(exchange):
        document = json.loads(exchange.ask_node()[1]) | {"max_timeout_ms": max_timeout_ms}
        exchange.respond(200, json.dumps(document).encode())

    assert _time_limit._DEFAULT_LIMIT == 3600
    monkeypatch.setattr(_time_limit, "_DEFAULT_LIMIT", 0.5)
    keep_failing(proxy, "/receive", tell_maximum)
    queue.set_policy({"retry-delay": "1h"})
    queue.put("x")
    proxied.work(queue.topic, "c", lambda job: job.interrupted.wait(PATIENCE))
    assert f"time limit of {limit} s" in queue.await_error()["error"]


def test_a_touch_renews_the_maximum_within_seconds(proxied, proxy, queue):
    queue.put("x")
    proxied.work(queue.topic, "c", lambda _: wait(lambda: proxy.requests("/touch")), msg_timeout=600)
    queue.await_count("finish", 1)
    assert proxy.requests("/touch")[0].query == {"renew": "true"}


@pytest.mark.parametrize(("time_limit", "query"), [(None, {}), (600, {"renew": "true"})])
def test_a_node_of_the_last_release_keeps_its_own_limit(tmp_path, monkeypatch, time_limit, query):
    def handler(job):
        wait(lambda: proxy.requests("/touch"))
        interrupted.append(job.interrupted.is_set())

    interrupted = []
    monkeypatch.setattr(_time_limit, "_DEFAULT_LIMIT", 0.001)
    with start_node(tmp_path, program=LAST_RELEASE) as node, Proxy(node) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        (queue := Queue(node, "t")).put("x")
        with Client(proxy.address, timeout=600) as mesh:
            mesh.work("t", "c", handler, msg_timeout=6, time_limit=time_limit)
            queue.await_count("finish", 1)
        proxy.shutdown()
    assert (interrupted, proxy.requests("/touch")[0].query) == ([False], query)


@pytest.mark.parametrize("fault", [call_gone, lambda exchange: exchange.respond(400, b"")])
def test_a_failed_touch_is_repeated_sooner_and_loses_no_job(
    proxied, proxy, queue, caplog, monkeypatch, fault
):
    def handler(job):
        wait(lambda: len(times) > 3)
        lost.append(job.lost)

    times, lost = [], []
    monkeypatch.setattr(_in_flight, "_RETRY_INTERVAL", 0.01)
    keep_failing(proxy, "/touch", lambda exchange: times.append(time.monotonic()) or fault(exchange))
    queue.put("x")
    proxied.work(queue.topic, "c", handler)
    queue.await_count("finish", 1)
    assert lost == [False] and times[3] - times[0] < 2 * _in_flight._TOUCH_INTERVAL
    assert caplog.text.count("failed to touch") <= 1


def test_a_job_whose_node_stays_gone_is_lost_after_its_timeout(proxied, proxy, queue, caplog):
    keep_failing(proxy, "/touch", call_gone)
    queue.set_policy({"max-attempts": "1"})
    queue.put("x")
    proxied.work(queue.topic, "c", lambda job: wait(lambda: job.lost), msg_timeout=1)
    wait(lambda: "its node is gone" in caplog.text)


@pytest.mark.parametrize(
    ("route", "handler"), [("/finish", lambda _: None), ("/fail", raising(OSError("no paper")))]
)
def test_an_answer_that_no_node_can_take_frees_its_place_and_is_repeated(
    proxied, proxy, queue, caplog, route, handler
):
    bodies = []
    queue.set_policy({"retry-delay": "1h"})
    is_back = keep_failing(proxy, route, call_gone)
    queue.put("a", "b")
    proxied.work(queue.topic, "c", lambda job: bodies.append(job.text) or handler(job))
    wait(lambda: len(proxy.requests(route)) > 3 and len(bodies) == 2)
    is_back.set()
    queue.await_count("finish" if route == "/finish" else "requeue", 2)
    assert sorted(bodies) == ["a", "b"] and "lost" not in caplog.text


def test_an_answer_is_repeated_beyond_the_timeout_of_its_job(proxied, proxy, queue, caplog):
    def fail(exchange):
        exchange.respond(503, b"")

    queue.set_policy({"max-attempts": "1"})
    keep_failing(proxy, "/touch", fail)
    keep_failing(proxy, "/finish", fail)
    queue.put("x")
    proxied.work(queue.topic, "c", lambda _: None, msg_timeout=1)
    wait(lambda: "lost job" in caplog.text)
    tries = len(proxy.requests("/finish"))
    wait(lambda: len(proxy.requests("/finish")) > tries + 1)


@pytest.mark.parametrize("stops", [False, True])
def test_the_repeats_end_after_an_hour_or_with_a_stop(proxied, proxy, queue, caplog, monkeypatch, stops):
    keep_failing(proxy, "/finish", call_gone)
    queue.put("x")
    worker = proxied.work(queue.topic, "c", lambda _: None)
    wait(lambda: "waits for its node" in caplog.text)
    if stops:
        worker.stop()
    else:
        monkeypatch.setattr(_in_flight, "_LONGEST_OUTAGE", 0)
    wait(lambda: "no node has taken its answer" in caplog.text)
