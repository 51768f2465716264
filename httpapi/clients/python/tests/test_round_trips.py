"""A finish brings the next jobs, without holding up anything else."""

import asyncio
import threading
import time
from contextvars import ContextVar

import pytest
from harness import LAST_RELEASE, PATIENCE, Queue, start_node, wait

from nsqmesh import AsyncClient, Client
from nsqmesh._finishes import Finishes
from nsqmesh._loop_tries import LoopTries
from nsqmesh._places import Places


def put_backlog(queue, count):
    queue.put(*map(str, range(count)))
    wait(lambda: queue.stats()["depth"] == count)


@pytest.fixture
def not_the_first(monkeypatch):
    """Make workers treat their first finish like any other."""
    init = Places.__init__

    def init_and_finish(self, *args):
        init(self, *args)
        self.for_finish(0)

    monkeypatch.setattr(Places, "__init__", init_and_finish)


@pytest.mark.parametrize("is_async", [False, True])
def test_a_busy_worker_needs_one_request_for_each_job(proxy, queue, is_async):
    polls = []

    def plain(job):
        polls.append(len(proxy.requests("/receive")))
        assert (queue.count("in_flight"), job.last_attempt) == (1, True)

    async def awaited(job):
        plain(job)

    async def main():
        async with AsyncClient(proxy.address, timeout=600) as mesh:
            await mesh.work(queue.topic, "c", awaited if is_async else plain)
            await asyncio.to_thread(queue.await_count, "finish", 20)

    queue.set_policy({"max-attempts": "1"})
    put_backlog(queue, 20)
    asyncio.run(main())
    assert polls == [1] + [2] * 19  # The first finish goes alone.
    assert proxy.seen[0].query["brief"] == "true"


def test_a_finish_goes_alone_while_a_poll_waits(proxied, proxy, queue, not_the_first):
    is_polling, release = threading.Event(), threading.Event()

    def hold(exchange):
        is_polling.set()
        release.wait(PATIENCE)
        exchange.pass_on()

    def handler(_):
        proxy.faults["/receive"] = hold
        assert is_polling.wait(PATIENCE)

    queue.put("x")
    proxied.work(queue.topic, "c", handler, concurrency=2)
    queue.await_count("finish", 1)
    release.set()
    assert proxy.requests("/finish")[0].query == {}


@pytest.mark.parametrize("vacant", [0, 1])
def test_one_finish_asks_for_jobs_beside_a_poll_if_the_last_poll_came_back_full(not_the_first, vacant):
    places = Places(3)
    jobs = [object() for _ in range(places.begin_poll())]
    places.end_poll(jobs)
    places.replace(jobs[:1], [])
    assert places.begin_poll() == 1
    places.vacate(vacant)
    assert [places.for_finish(1), places.for_finish(1)] == [1 - vacant, 0]


@pytest.mark.parametrize("may_overtake", [True, False])
def test_a_finish_overtakes_one_that_waits_unusually_long(
    proxied, proxy, queue, not_the_first, monkeypatch, may_overtake
):
    is_waiting, ended = threading.Event(), []

    def hold(exchange):
        is_waiting.set()
        wait(lambda: queue.count("finish") if may_overtake else "1" in ended)
        exchange.pass_on()

    def handler(job):
        assert job.text != "1" or is_waiting.wait(PATIENCE)
        ended.append(job.text)

    monkeypatch.setattr("nsqmesh._finishes._LEAST_PATIENCE", 0 if may_overtake else 600)
    proxy.faults["/finish"] = hold
    put_backlog(queue, 2 if may_overtake else 10)
    proxied.work(queue.topic, "c", handler, concurrency=2)
    queue.await_count("finish", 2 if may_overtake else 10)
    assert ["next" in exchange.query for exchange in proxy.requests("/finish")[:2]] == [
        True,
        not may_overtake,
    ]


def test_a_finish_goes_alone_during_a_stop(proxied, proxy, queue, not_the_first):
    put_backlog(queue, 2)
    proxied.work(queue.topic, "c", lambda _: proxied.close())
    proxied.run()
    assert (proxy.requests("/finish")[0].query, queue.count("postpone")) == ({}, 0)


def test_a_job_that_a_finish_brings_after_the_stop_goes_back(proxied, proxy, queue, not_the_first):
    ran = []
    proxy.faults["/finish"] = lambda exchange: (proxied._session.begin_close(), exchange.pass_on())
    put_backlog(queue, 2)
    proxied.work(queue.topic, "c", ran.append)
    proxied.run()
    assert (len(ran), queue.count("postpone"), queue.next_attempt()) == (1, 1, 1)


def test_a_repeated_finish_asks_for_no_jobs(proxied, proxy, queue, not_the_first):
    proxy.faults["/finish"] = lambda exchange: exchange.respond(503, b"")
    put_backlog(queue, 2)
    proxied.work(queue.topic, "c", id)
    queue.await_count("finish", 2)
    assert ["next" in exchange.query for exchange in proxy.requests("/finish")] == [True, False, True]


@pytest.fixture(autouse=True)
def idle_loop(monkeypatch):
    """A busy machine does not make an event loop count as busy."""
    monkeypatch.setattr("nsqmesh._in_flight._BUSY_LOOP_DELAY", 600)


def work_on_loop(address, queue, handler, finishes, **options):
    async def main():
        async with AsyncClient(address, timeout=600) as mesh:
            await mesh.work(queue.topic, "c", handler, **options)
            await asyncio.to_thread(queue.await_count, "finish", finishes)

    asyncio.run(main())


async def do_nothing(_):
    pass


def before_a_finish_on_the_loop(monkeypatch, action):
    """Pass the first such request to a function, just before it is sent."""
    begin = LoopTries.begin

    def act_and_begin(tries, request, *args):
        monkeypatch.setattr(LoopTries, "begin", begin)
        action(request)
        return begin(tries, request, *args)

    monkeypatch.setattr(LoopTries, "begin", act_and_begin)


def test_the_only_async_handler_needs_no_thread_between_jobs(node, queue, patient_loop, monkeypatch):
    on_threads, put, seen, variable = [], Finishes.put, [], ContextVar("variable", default=None)

    async def handler(job):
        seen.append(variable.get())
        variable.set(job)

    monkeypatch.setattr(Finishes, "put", lambda *args: on_threads.append(put(*args)))
    put_backlog(queue, 100)
    work_on_loop(node.address, queue, handler, 100)
    assert len(on_threads) < 50  # A touch may have the only connection.
    assert seen == [None] * 100


def test_a_finish_asks_for_no_job_if_its_handler_has_woken_a_task_that_closes(node, queue, patient_loop):
    async def main():
        async def handler(job):
            if job.text == "5":
                is_done.set()

        is_done = asyncio.Event()
        async with AsyncClient(node.address, timeout=600) as mesh:
            await mesh.work(queue.topic, "c", handler)
            await is_done.wait()

    put_backlog(queue, 10)
    asyncio.run(main())
    assert (queue.count("finish"), queue.count("postpone")) == (6, 0)


@pytest.mark.parametrize("idle_loop", [None])
def test_a_loop_with_slow_turns_leaves_the_finishes_to_a_thread(node, queue, monkeypatch):
    ran, on_loop = [], []

    async def handler(job):
        ran.append(job)

    async def main():
        async with AsyncClient(node.address, timeout=600) as mesh:
            working = asyncio.create_task(mesh.work(queue.topic, "c", handler))
            while len(ran) < 10:
                time.sleep(0.005)
                await asyncio.sleep(0)
            await working

    before_a_finish_on_the_loop(monkeypatch, on_loop.append)
    put_backlog(queue, 10)
    asyncio.run(asyncio.wait_for(main(), PATIENCE))
    assert (queue.count("finish"), on_loop) == (10, [])


def test_a_finish_does_not_wait_for_a_task_that_blocks_the_loop(node, queue):
    finished = []

    async def handler(_):
        asyncio.get_running_loop().call_soon(lambda: finished.append(wait(lambda: queue.count("finish"))))

    queue.put("x")
    work_on_loop(node.address, queue, handler, 1)
    assert finished


def test_a_thread_continues_a_finish_that_has_failed_on_the_loop(proxy, queue, not_the_first, monkeypatch):
    refused = []

    def refuse(request):
        refused.append(request.body)
        proxy.faults["/finish"] = lambda exchange: exchange.respond(503, b"")

    before_a_finish_on_the_loop(monkeypatch, refuse)
    put_backlog(queue, 20)
    work_on_loop(proxy.address, queue, do_nothing, 20)
    tries = [exchange for exchange in proxy.requests("/finish") if exchange.body in refused]
    assert ["next" in exchange.query for exchange in tries] == [True, False]


def test_a_job_that_a_finish_brings_to_a_blocked_loop_is_touched(proxy, queue, not_the_first, monkeypatch):
    touched = []

    def block(finish):
        earlier = len(proxy.requests("/touch"))
        touched.append(wait(lambda: {one.body for one in proxy.requests("/touch")[earlier:]} - {finish.body}))

    before_a_finish_on_the_loop(
        monkeypatch, lambda finish: asyncio.get_running_loop().call_soon(block, finish)
    )
    put_backlog(queue, 20)
    work_on_loop(proxy.address, queue, do_nothing, 20, msg_timeout=8)
    assert touched


def test_a_job_that_a_finish_brings_to_the_loop_after_the_stop_goes_back(
    node, queue, not_the_first, patient_loop, monkeypatch
):
    ran = []

    async def handler(job):
        ran.append(job)

    async def main():
        async with AsyncClient(node.address, timeout=600) as mesh:
            before_a_finish_on_the_loop(monkeypatch, lambda _: mesh._session.begin_close())
            await mesh.work(queue.topic, "c", handler)
            await mesh.run()

    put_backlog(queue, 20)
    asyncio.run(main())
    assert [queue.count(name) for name in ("finish", "postpone", "in_flight")] == [len(ran), 1, 0]


def test_a_child_that_returns_from_the_handler_takes_no_jobs(queue):
    put_backlog(queue, 2)
    with queue.run_program("""
        import time, warnings
        warnings.simplefilter("ignore")
        def handler(job):
            if os.fork() == 0:
                mesh._last_session._consumers[0]._handlers.close()  # Its only thread ends after this job.
                return
            os.wait()
            print(job.text, job.lost)
        mesh = Client()
        mesh.work(TOPIC, "c", handler)
        mesh.run()
    """) as process:
        assert [process.stdout.readline() for _ in range(2)] == ["0 False\n", "1 False\n"]
        queue.await_count("finish", 2)


def test_a_node_of_the_last_release_works_off_a_backlog(tmp_path, caplog):
    with start_node(tmp_path, program=LAST_RELEASE) as node, Client(node.address, timeout=600) as mesh:
        queue = Queue(node, "t")
        put_backlog(queue, 20)
        mesh.work("t", "c", id)
        queue.await_count("finish", 20)
    assert not caplog.records
