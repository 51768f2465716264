import asyncio
import json
import socket
import threading
import time
from contextlib import suppress
from copy import deepcopy
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from uuid import UUID

import pytest
from harness import PATIENCE, Exchange, wait

from nsqmesh import AsyncClient, Client, Job, Published, RequestError, _calls, _transport
from nsqmesh._epochs import Epochs


def test_bodies_arrive_unchanged(mesh, queue):
    bodies = [b"\xff\x00\n", "Müller\n", {"id": 2**63 + 1}, '{ "n": 1.10 }']
    before, jobs = datetime.now(UTC), []
    assert [mesh.publish(queue.topic, body) for body in bodies] == [Published(False, 0)] * 4
    assert mesh.publish_many(queue.topic, iter(bodies)) == mesh.publish_many(queue.topic, []) == Published()
    mesh.work(queue.topic, "c", jobs.append)
    queue.await_count("finish", 8)
    sent = [b"\xff\x00\n", "Müller\n".encode(), b'{"id":9223372036854775809}', b'{ "n": 1.10 }']
    assert sorted(job.body for job in jobs) == sorted(sent * 2)
    assert len({job.id for job in jobs}) == 8
    assert all(job.attempts == 1 and abs(job.timestamp - before) < timedelta(hours=1) for job in jobs)


def test_a_delayed_job_can_be_cancelled(proxied, proxy, queue):
    queue.set_policy({"replace": "/id"})
    proxied.publish(queue.topic, {"id": "a&b"}, delay=timedelta(minutes=30))
    assert proxy.seen[-1].query["defer"] == "1800000"
    assert [proxied.cancel(queue.topic, "a&b") for _ in range(2)] == ["cancelled", "unknown"]


def test_json_has_the_types_of_a_database():
    body = [UUID(int=1), Decimal("12.50"), datetime(2030, 1, 2, 3, 4, tzinfo=UTC), date(2030, 1, 2)]
    assert Job(body).json() == [str(UUID(int=1)), "12.50", "2030-01-02T03:04:00+00:00", "2030-01-02"]


def test_a_program_that_has_patched_json_keeps_its_spelling(monkeypatch):
    monkeypatch.setattr(json.JSONEncoder, "default", lambda *_: "own")
    assert Job([Decimal(1), object()]).json() == ["own", "own"]


@pytest.mark.parametrize("retry_for", [0, 600])
@pytest.mark.parametrize("route", ["/pub", "/mpub", "/cancel"])
def test_a_try_that_was_given_up_cannot_undo_a_later_call(proxy, queue, route, retry_for):
    queue.set_policy({"replace": "/id"})
    proxy.faults[route] = lambda exchange: exchange.respond(504, b"")
    with Client(proxy.address, timeout=600, retry_for=retry_for) as mesh:
        calls = {
            "/pub": lambda: mesh.publish(queue.topic, {"id": 1}),
            "/mpub": lambda: mesh.publish_many(queue.topic, [{"id": 1}]),
            "/cancel": lambda: mesh.cancel(queue.topic, 1),
        }
        with suppress(RequestError):
            calls[route]()
        calls["/pub" if route == "/cancel" else "/cancel"]()
        assert proxy.seen[0].ask_node()[0] == 409
        assert mesh.cancel(queue.topic, 1) == ("cancelled" if route == "/cancel" else "unknown")


def test_each_call_is_a_producer_of_its_own(proxied, proxy, queue):
    for body in "xy":
        proxied.publish(queue.topic, body)
    assert len({exchange.query["producer_epoch"] for exchange in proxy.seen}) == 2


def test_copies_of_a_process_share_no_producer():
    twin = deepcopy(epochs := Epochs())
    first, taken_at = str(epochs.take("t")), time.time_ns()
    wait(lambda: time.time_ns() > taken_at)
    assert str(twin.take("t")) != first


@pytest.mark.parametrize("status", [200, 504])
def test_a_cancelled_publish_passes_its_epoch_on_once(proxy, queue, status):
    is_held, release = threading.Event(), threading.Event()

    def hold(exchange):
        is_held.set()
        release.wait(PATIENCE)
        exchange.respond(status, b"OK")

    async def main():
        async with AsyncClient(proxy.address, timeout=600) as mesh:
            late = asyncio.create_task(mesh.publish(queue.topic, {"id": 1, "version": 1}))
            await asyncio.to_thread(is_held.wait, PATIENCE)
            late.cancel()
            newer = mesh.publish(queue.topic, {"id": 1, "version": 2})
            newer.send(None)  # It is under way, while the cancelled task has not yet had the loop.
            wait(lambda: queue.count("message"))
            newer.close()
            assert proxy.seen[0].ask_node()[0] == 409
            release.set()
            await mesh.close()  # It waits for the thread of the cancelled call.
            await mesh.publish(queue.topic, {"id": 2})
            return await mesh.find(queue.topic, 1)

    queue.set_policy({"replace": "/id"})
    proxy.faults["/pub"] = hold
    assert asyncio.run(main()).json()["version"] == 2
    cancelled, _, last = (exchange.query["producer_epoch"][:16] for exchange in proxy.requests("/pub"))
    assert last != cancelled


def test_a_publish_that_is_cancelled_before_it_has_an_epoch_is_not_sent(proxy, queue, monkeypatch):
    has_begun, release, take = threading.Event(), threading.Event(), Epochs.take
    monkeypatch.setattr(
        Epochs, "take", lambda *args: (has_begun.set(), release.wait(PATIENCE), take(*args))[-1]
    )

    async def main():
        async with AsyncClient(proxy.address, timeout=600) as mesh:
            late = asyncio.create_task(mesh.publish(queue.topic, "x"))
            await asyncio.to_thread(has_begun.wait, PATIENCE)
            late.cancel()
            await asyncio.wait([late])
            release.set()

    asyncio.run(main())
    assert proxy.seen == []


def test_one_failure_does_not_fail_the_publishes_that_wait_behind_it(proxy, queue, monkeypatch):
    monkeypatch.setattr(_calls, "_PLACES", 1)

    def succeed_after_retry_for(exchange):
        monkeypatch.setattr(_transport, "monotonic", lambda: time.monotonic() + 700)
        proxy.faults["/pub"] = lambda exchange: exchange.respond(502, b"")
        exchange.pass_on()

    async def main():
        async with AsyncClient(proxy.address, timeout=600, retry_for=600) as mesh:
            await asyncio.gather(*(mesh.publish(queue.topic, number) for number in range(5)))

    proxy.faults["/pub"] = succeed_after_retry_for
    asyncio.run(main())
    queue.await_count("message", 5)


def test_duplicates_are_counted(mesh, queue):
    queue.set_policy({"dedupe": "/id"})
    assert mesh.publish_many(queue.topic, [{"id": 1}, {"id": 2}, {"id": 1}]).duplicates == 1


def test_mistakes_are_refused_before_a_request(proxied, proxy):
    for mistake in (
        lambda: proxied.publish(None, "x"),
        lambda: proxied.publish("t", object()),
        lambda: proxied.publish("t", float("nan")),
        lambda: proxied.publish("t", "x", delay="30s"),
        lambda: proxied.publish("t", "x", delay=-1),
        lambda: proxied.publish_many("t", "text"),
        lambda: proxied.publish_many("t", {"a": 1}),
    ):
        with pytest.raises((TypeError, ValueError)):
            mistake()
    assert not proxy.seen


@pytest.mark.parametrize("size", [2**20 + 1, 30 * 2**20])
def test_a_body_that_is_too_large_is_refused_for_certain(mesh, queue, size):
    with pytest.raises(RequestError) as raised:
        mesh.publish(queue.topic, bytes(size))
    error = raised.value
    assert (error.code, error.status, error.unconfirmed) == ("MSG_TOO_BIG", 413, False)


def test_a_refused_connection_leaves_no_doubt(node, queue, refusing, caplog):
    with Client([refusing, node.address], retry_for=0, timeout=600) as mesh:
        assert [mesh.publish(queue.topic, "x").resent for _ in range(3)] == [False] * 3
    assert caplog.text.count("failed over") == 1


def test_an_idle_connection_that_was_closed_leaves_no_doubt(proxied, proxy, queue):
    proxied.publish(queue.topic, "x")
    proxy.seen[0].connection.shutdown(socket.SHUT_RDWR)
    wait(lambda: proxy.seen[0].connection.fileno() < 0)
    assert not proxied.publish(queue.topic, "x").resent


@pytest.mark.parametrize("fault", [Exchange.lose_response, lambda exchange: exchange.respond(502, b"<html>")])
def test_a_publish_that_may_be_stored_twice_says_so(proxied, proxy, queue, fault):
    proxy.faults["/pub"] = fault
    assert proxied.publish(queue.topic, "x").resent

    proxy.faults["/pub"] = fault
    with pytest.raises(RequestError) as raised:
        proxied.publish("no spaces", "x")
    error = raised.value
    assert (error.code, error.unconfirmed) == ("INVALID_TOPIC", True)


def trickle(exchange):
    exchange.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n")
    while exchange.wfile.write(b"x"):
        time.sleep(0.02)


@pytest.mark.parametrize("fault", [Exchange.await_hangup, trickle])
def test_each_request_has_a_deadline(node, proxy, queue, fault):
    proxy.faults["/pub"] = fault
    mesh = Client([proxy.address, node.address], timeout=0.5, retry_for=0)
    with pytest.raises(RequestError, match=r"timed out.*may have taken effect") as raised:
        mesh.publish(queue.topic, "x")
    assert raised.value.unconfirmed
    assert queue.count("message") == 0


def test_publishes_do_not_pile_up_during_an_outage():
    async def main(address):
        async with AsyncClient(address, timeout=0.5, retry_for=0) as mesh:
            return await asyncio.gather(*(mesh.publish("t", "x") for _ in range(500)), return_exceptions=True)

    with socket.create_server(("127.0.0.1", 0)) as silent:
        errors = asyncio.run(main(f"127.0.0.1:{silent.getsockname()[1]}"))
    assert any("was not sent" in str(error) and not error.unconfirmed for error in errors)


def test_close_waits_for_the_publishes_under_way(proxy, queue):
    async def main():
        mesh, release = AsyncClient(proxy.address, timeout=600), threading.Event()
        proxy.faults["/pub"] = lambda exchange: release.wait(PATIENCE) and exchange.pass_on()
        tasks = [asyncio.create_task(call) for call in (mesh.publish(queue.topic, "x"), mesh.close())]
        done_early, _ = await asyncio.wait(tasks, timeout=0.2)
        release.set()
        await asyncio.gather(*tasks)
        assert not done_early

    asyncio.run(main())


def test_threads_share_a_client(mesh, queue):
    def publish():
        for number in range(50):
            mesh.publish(queue.topic, number)

    threads = [threading.Thread(target=publish) for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    queue.await_count("message", 400)


def test_a_forked_child_shares_no_connection_and_stops_no_worker(proxy, queue):
    with queue.run_program(f"""
        mesh, publisher = Client(), AsyncClient({proxy.address!r}, timeout=600)
        worker = mesh.work(TOPIC, "c", id)
        asyncio.run(publisher.publish(TOPIC, "parent"))
        if os.fork() == 0:
            asyncio.run(publisher.publish(TOPIC, "child"))
            worker.stop()
            mesh.close()
            os._exit(0)
        os.wait()
        asyncio.run(publisher.publish(TOPIC, "parent"))
        mesh.run()
    """):
        queue.await_count("finish", 3)
    before, child, after = (exchange.client_address for exchange in proxy.seen)
    assert before == after != child
