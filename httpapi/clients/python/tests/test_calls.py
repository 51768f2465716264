"""An AsyncClient begins a request on its event loop if a connection is open, and threads do the rest."""

import asyncio
import socket
import struct
import threading
import time
from contextlib import ExitStack, asynccontextmanager

import pytest
from harness import PATIENCE, Exchange, wait

from nsqmesh import AsyncClient, RequestError, _calls
from nsqmesh._transport import Transport

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nOK"


def run(main):
    return asyncio.run(asyncio.wait_for(main(), PATIENCE))


@asynccontextmanager
async def connected(address, **options):
    async with AsyncClient(address, **{"timeout": 600, **options}) as mesh:
        await mesh.publish_many("warm", [1])
        yield mesh


async def started(call):
    task = asyncio.create_task(call)
    await asyncio.sleep(0)
    return task


def block_until_idle(mesh):
    wait(lambda: not mesh._session.calls.under_way())


@pytest.mark.parametrize("has_tls", [False, True])
def test_a_plain_success_needs_no_thread(node, secured, patient_loop, monkeypatch, has_tls):
    async def main():
        address, login = (secured.addresses["https"], secured.login) if has_tls else (node.address, {})
        async with connected(address, **login) as mesh:
            monkeypatch.delattr(Transport, "send_queued")
            for number in range(20):
                assert not (await mesh.publish("warm", number)).resent

    run(main)


def reset(exchange):
    exchange.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    exchange.rfile.close()
    exchange.connection.close()
    exchange.close_connection = True


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        (Exchange.lose_response, "ended before"),
        (reset, "reset"),
        (lambda exchange: exchange.wfile.write(b"HTTP/1.1 502\r\nContent-Length: 0\r\n\r\n"), "502"),
        (lambda exchange: exchange.wfile.write(b"HTTP/1.1 200\r\nContent-Length: 0\r\n\r\n"), "not serve"),
    ],
)
def test_a_thread_continues_a_try_that_has_failed(node, proxy, queue, patient_loop, caplog, fault, reason):
    async def main():
        async with connected([proxy.address, node.address]) as mesh:
            proxy.faults["/pub"] = fault
            return await mesh.publish(queue.topic, "x")

    assert run(main).resent == (reason != "not serve")
    assert len(proxy.requests("/pub")) == 1
    assert reason in caplog.text


def test_a_try_that_fails_after_a_failover_counts_against_its_own_node(node, proxy, queue, patient_loop):
    release = threading.Event()

    async def main():
        async with connected([proxy.address, node.address]) as mesh:
            proxy.faults["/pub"] = lambda exchange: release.wait(PATIENCE) and exchange.respond(502, b"")
            late = await started(mesh.publish(queue.topic, "x"))
            wait(lambda: not proxy.faults)
            proxy.faults["/pub"] = lambda exchange: exchange.respond(502, b"")
            await mesh.publish(queue.topic, "y")
            release.set()
            await late

    run(main)
    assert len(proxy.requests("/pub")) == 2


def test_a_response_in_parts_is_read_whole(proxy, queue, patient_loop, monkeypatch):
    has_thread, send_queued = threading.Event(), Transport.send_queued

    def respond_in_parts(exchange):
        exchange.wfile.write(b"HTTP/1.1 200 OK\r\nX-Nsqmesh-Duplicates: 1\r\nContent-Length: 2\r\n\r\nO")
        has_thread.wait(PATIENCE)
        exchange.wfile.write(b"K")

    async def main():
        async with connected(proxy.address) as mesh:
            monkeypatch.setattr(
                Transport, "send_queued", lambda *args: has_thread.set() or send_queued(*args)
            )
            return [(await mesh.publish(queue.topic, "x")).duplicates for _ in range(2)]

    proxy.faults["/pub"] = respond_in_parts
    assert run(main) == [1, 0]
    assert len({exchange.client_address for exchange in proxy.seen}) == 1


@pytest.mark.parametrize("fault", [Exchange.await_hangup, lambda exchange: exchange.respond(502, b"")])
def test_a_publish_is_repeated_while_the_loop_is_blocked(proxy, queue, fault):
    async def main():
        async with connected(proxy.address, timeout=1, retry_for=600) as mesh:
            proxy.faults["/pub"] = fault
            publish = await started(mesh.publish(queue.topic, "x"))
            wait(lambda: queue.count("message"))
            return await publish

    assert run(main).resent


def test_waiting_publishes_go_on_while_the_loop_is_blocked(proxy, queue, monkeypatch):
    async def main():
        async with connected(proxy.address) as mesh:
            publishes = asyncio.gather(*(mesh.publish(queue.topic, number) for number in range(20)))
            await asyncio.sleep(0)
            queue.await_count("message", 20)
            await publishes

    monkeypatch.setattr(_calls, "_PLACES", 1)
    run(main)
    assert [exchange.body for exchange in proxy.requests("/pub")] == [b"%d" % number for number in range(20)]
    assert len({exchange.client_address for exchange in proxy.seen}) == 1


def test_a_publish_outlives_its_loop(proxy, queue):
    mesh, loop = AsyncClient(proxy.address, timeout=600), asyncio.new_event_loop()
    loop.run_until_complete(mesh.publish_many("warm", [1]))
    proxy.faults["/pub"] = lambda exchange: wait(loop.is_closed) and exchange.respond(502, b"")

    async def begin():
        mesh.publish(queue.topic, "x").send(None)

    loop.run_until_complete(begin())
    loop.close()
    run(mesh.close)
    assert queue.count("message") == 1


def test_a_blocked_loop_does_not_forget_the_next_socket_with_the_same_descriptor(proxy, queue):
    async def main():
        async with connected(proxy.address, retry_for=0) as mesh:
            proxy.faults["/pub"] = Exchange.lose_response
            publish = await started(mesh.publish(queue.topic, "x"))
            block_until_idle(mesh)
            with ExitStack() as stack:
                loop = asyncio.get_running_loop()
                others = [stack.enter_context(one) for _ in range(20) for one in socket.socketpair()]
                for other in others:
                    loop.add_reader(other, id, None)
                await asyncio.gather(publish, return_exceptions=True)
                assert [loop.remove_reader(other) for other in others] == [True] * 40

    run(main)


def test_a_connection_that_a_blocked_loop_still_watches_can_be_used(proxy, queue):
    async def main():
        async with connected(proxy.address) as mesh:
            first, release = await started(mesh.publish(queue.topic, "x")), threading.Event()
            block_until_idle(mesh)
            wait(lambda: not mesh._session.calls.loop_tries._is_watching)
            mesh._session.calls.loop_tries._patience = 600
            proxy.faults["/pub"] = lambda exchange: release.wait(PATIENCE) and exchange.pass_on()
            second = mesh.publish(queue.topic, "y").send(None)
            await first
            release.set()
            await asyncio.wait([second])

    run(main)
    assert queue.count("message") == 2


def test_a_publish_that_is_cancelled_on_the_loop_is_outdated_and_not_repeated(proxy, queue, patient_loop):
    release = threading.Event()

    async def main():
        async with connected(proxy.address) as mesh:
            late = await started(mesh.publish(queue.topic, {"id": 1, "version": 1}))
            wait(lambda: not proxy.faults)
            late.cancel()
            await mesh.publish(queue.topic, {"id": 1, "version": 2})
            assert proxy.requests("/pub")[0].ask_node()[0] == 409
            release.set()

    queue.set_policy({"replace": "/id"})
    proxy.faults["/pub"] = lambda exchange: release.wait(PATIENCE) and exchange.respond(504, b"")
    run(main)
    assert len(proxy.requests("/pub")) == 2


def test_a_call_on_the_loop_outdates_an_earlier_one_in_doubt(proxy, queue):
    async def main():
        async with connected(proxy.address, retry_for=0) as mesh:
            proxy.faults["/pub"] = lambda exchange: exchange.respond(504, b"")
            with pytest.raises(RequestError):
                await mesh.publish(queue.topic, {"id": 1})
            await mesh.cancel(queue.topic, 1)

    queue.set_policy({"replace": "/id"})
    run(main)
    assert proxy.requests("/pub")[0].ask_node()[0] == 409


def test_a_cancelled_call_that_waits_for_its_place_is_not_sent(proxy, queue, patient_loop, monkeypatch):
    async def main():
        async with connected(proxy.address) as mesh:
            proxy.faults["/pub"] = lambda exchange: exchange.wfile.write(OK)
            calls = mesh.publish(queue.topic, "x"), mesh.publish(queue.topic, "y"), mesh.find(queue.topic, 1)
            first, *waiting = (call.send(None) for call in calls)
            for call in waiting:
                call.cancel()
            await asyncio.wait([first])

    monkeypatch.setattr(_calls, "_PLACES", 1)
    run(main)
    assert [exchange.route for exchange in proxy.seen] == ["/mpub", "/pub"]


def test_a_change_with_one_try_first_looks_for_a_working_node(proxy, queue):
    async def main():
        async with connected(proxy.address) as mesh:
            await mesh.pause(queue.topic, "c")

    proxy.faults["/api/v1/queue/pause"] = lambda exchange: exchange.respond(200, b'{"count": 1}')
    run(main)
    assert [exchange.route for exchange in proxy.seen] == ["/mpub", "/info", "/api/v1/queue/pause"]


def test_a_node_may_hold_a_read_for_longer_than_the_timeout(proxy):
    async def main():
        async with connected(proxy.address, timeout=0.3, retry_for=600) as mesh:
            return await mesh.jobs("t")

    route = "/api/v1/queue/jobs"
    proxy.faults[route] = lambda exchange: time.sleep(0.6) or exchange.respond(200, b'{"jobs": []}')
    assert run(main) == []
    assert len(proxy.requests(route)) == 1


def test_a_request_that_cannot_be_encoded_gives_its_place_back(node, queue, monkeypatch):
    async def main():
        async with connected(node.address) as mesh:
            with pytest.raises(ValueError):
                await mesh.publish("\ud800", "x")
            await mesh.publish(queue.topic, "x")

    monkeypatch.setattr(_calls, "_PLACES", 1)
    run(main)


def test_a_loop_that_cannot_watch_sockets_leaves_them_to_threads(node, queue, monkeypatch):
    async def main():
        monkeypatch.setattr(asyncio.SelectorEventLoop, "add_reader", asyncio.AbstractEventLoop.add_reader)
        async with connected(node.address) as mesh:
            await mesh.publish(queue.topic, "x")

    run(main)
    assert queue.count("message") == 1


def test_no_call_is_left_without_a_deadline_when_threads_cannot_start(proxy, queue):
    async def main():
        async with connected(proxy.address) as mesh:
            proxy.faults["/pub"] = Exchange.await_hangup
            mesh._session.calls._executor.shutdown()  # As at the interpreter's exit.
            with pytest.raises(RuntimeError, match="shutdown"):
                await mesh.publish(queue.topic, "x")

    run(main)
