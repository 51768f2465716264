import asyncio
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import LAST_RELEASE, PATIENCE, Queue, await_interruption_unseen, start_node, wait

from nsqmesh import AsyncClient, Client, Postpone, _time_limit

LIMIT_ERROR = "TimeoutError: the job ran longer than its time limit of 0.5 s"


@pytest.fixture(autouse=True)
def no_thread_is_left(queue):
    """A stuck handler outlives its worker, and must not write into the log of the next test."""
    yield
    names = f"nsqmesh {queue.topic}/", "nsqmesh log"
    wait(lambda: not any(thread.name.startswith(names) for thread in threading.enumerate()))


@pytest.fixture
def release(monkeypatch):
    """An event for which stuck handlers wait. Later jobs have no limit, however busy the machine is."""
    event, has_outlasted = threading.Event(), _time_limit._has_outlasted
    monkeypatch.setattr(
        _time_limit, "_has_outlasted", lambda *args: not event.is_set() and has_outlasted(*args)
    )
    yield event
    event.set()


@pytest.fixture
def short_grace(monkeypatch):
    monkeypatch.setattr(_time_limit, "_GRACE", 0.2)


@pytest.fixture
def long_grace(monkeypatch):
    monkeypatch.setattr(_time_limit, "_GRACE", 600)


def call_partner(event):
    assert event.wait(PATIENCE)


def work_async(node, queue, handler, until, time_limit=0.5, **options):
    """Run a worker on an event loop until a function returns, and return its result."""

    async def main():
        async with AsyncClient(node.address, timeout=600) as mesh:
            await mesh.work(queue.topic, "c", handler, time_limit=time_limit, **options)
            return await asyncio.wrap_future(outcome)

    with ThreadPoolExecutor() as pool:
        outcome = pool.submit(until)
        return asyncio.run(main())


@pytest.mark.parametrize("error", [InterruptedError(), Postpone(0)])
def test_any_exception_after_the_limit_fails_the_job(mesh, queue, long_grace, error):
    def handler(job):
        call_partner(job.interrupted)
        raise error

    queue.put("x")
    mesh.work(queue.topic, "c", handler, time_limit=0.5)
    assert queue.await_error()["error"].startswith(LIMIT_ERROR)
    assert all(part in queue.await_trace() for part in ("in call_partner", type(error).__name__))
    assert queue.count("postpone") == 0


async def ask_partner():
    await asyncio.Future()


async def hang(_):
    await ask_partner()


def hang_after_the_limit(job):
    call_partner(job.interrupted)
    return ask_partner()


@pytest.mark.parametrize("handler", [hang, lambda job: hang(job), hang_after_the_limit])
@pytest.mark.filterwarnings("ignore:coroutine.*never awaited")
def test_the_limit_cancels_a_task(node, queue, long_grace, handler):
    queue.put("x")
    assert work_async(node, queue, handler, queue.await_error)["error"].startswith(LIMIT_ERROR)
    assert handler is not hang or "in ask_partner" in queue.await_trace()


def test_a_stuck_handler_keeps_its_place_and_its_result_is_ignored(
    proxied, proxy, queue, short_grace, release, caplog
):
    jobs = []
    queue.put("stuck")
    proxied.work(queue.topic, "c", lambda job: jobs.append(job) or call_partner(release), time_limit=0.5)
    assert queue.await_error()["error"].startswith(LIMIT_ERROR)
    assert "in call_partner" in queue.await_trace()
    wait(lambda: "runs no job until one returns" in caplog.text)
    assert jobs[0].lost

    queue.put("next")
    assert queue.next_attempt() == 1  # The worker has not taken it.
    release.set()
    queue.put("last")
    queue.await_count("finish", 1)
    assert [job.text for job in jobs] == ["stuck", "last"]
    assert len(proxy.requests("/finish")) == 1


def test_the_limit_goes_on_during_a_stop(mesh, queue, short_grace, release):
    jobs = []
    queue.put("x")
    mesh.work(queue.topic, "c", lambda job: jobs.append(job) or call_partner(release), time_limit=0.5)
    wait(lambda: jobs)
    mesh.close()
    assert queue.await_error()["error"].startswith(LIMIT_ERROR)


def test_a_stop_that_comes_first_gives_the_job_back(mesh, queue, monkeypatch):
    jobs, looks = [], []

    def handler(job):
        jobs.append(job)
        call_partner(job.interrupted)
        monkeypatch.setattr(_time_limit, "_has_outlasted", lambda *_: True)
        monkeypatch.setattr(_time_limit.TimeLimit, "_look_at_loop", lambda *_: looks.append(1))
        wait(lambda: len(looks) > 2)
        raise InterruptedError

    monkeypatch.setattr("nsqmesh._worker._INTERRUPT_GRACE", PATIENCE)
    queue.put("x")
    mesh.work(queue.topic, "c", handler, time_limit=600, stop_timeout=0)
    wait(lambda: jobs)
    mesh.close()
    assert (queue.count("postpone"), queue.next_attempt()) == (1, 1)


def test_a_task_is_not_cancelled_while_its_thread_runs(node, queue, short_grace, release):
    events = []

    async def handler(_):
        try:
            await asyncio.to_thread(call_partner, release)
            events.append("returned")
            await ask_partner()
        except asyncio.CancelledError:
            events.append("cancelled")

    def until():
        queue.await_error()
        release.set()
        wait(lambda: "cancelled" in events)

    queue.put("x")
    work_async(node, queue, handler, until)
    assert events == ["returned", "cancelled"]


@pytest.mark.parametrize("is_blocker_known", [True, False])
def test_a_blocked_event_loop_fails_only_the_job_that_blocks_it(
    node, queue, short_grace, release, caplog, is_blocker_known
):
    began = []

    async def block():
        call_partner(release)

    async def handler(job):
        began.append(job.text)
        if job.text == "blocks":
            await (block() if is_blocker_known else asyncio.create_task(block()))
        else:
            await asyncio.sleep(0)
            await asyncio.sleep(0)

    def until():
        try:
            wait(lambda: "runs no job until one returns" in caplog.text)
            if is_blocker_known:
                assert queue.await_error()["error"].startswith(LIMIT_ERROR)
                assert "in call_partner" in queue.await_trace()
                queue.await_count("postpone", 2)
            else:
                wait(lambda: caplog.text.count("will time out") == 3)
                assert queue.count("requeue") == 0
        finally:
            release.set()
        queue.put("good")
        queue.await_count("finish", 3 if is_blocker_known else 1)

    queue.put("good", "blocks", "good")
    wait(lambda: queue.stats()["depth"] == 3)
    work_async(node, queue, handler, until, concurrency=3)
    assert began.count("good") == (4 if is_blocker_known else 3)  # The one behind the blocker had not begun.


def test_a_job_is_not_to_blame_for_a_loop_that_another_has_blocked(node, queue, long_grace):
    jobs = []

    async def handler(job):
        jobs.append(job)
        if job.text == "blocks":
            await_interruption_unseen(job)
            assert not jobs[0].interrupted.is_set()
        else:
            await asyncio.sleep(0)

    queue.put("good", "blocks")
    wait(lambda: queue.stats()["depth"] == 2)
    work_async(node, queue, handler, lambda: queue.await_count("finish", 2), time_limit=4, concurrency=2)


def let_pass(seconds):
    began = time.monotonic()
    wait(lambda: time.monotonic() > began + seconds)


def test_one_long_pause_of_the_watch_fails_no_job(mesh, queue, monkeypatch):
    """The watch pauses while the process is suspended, or while some job holds the interpreter lock."""
    looks, look, clock = [], _time_limit.TimeLimit._look_at_loop, [0]
    monkeypatch.setattr(_time_limit, "monotonic", lambda: time.monotonic() + clock[0])

    def look_after_a_pause(limit, deliveries):
        if any(delivery.state == "running" for delivery in deliveries):
            looks.append(deliveries[0])
            clock[0] += 10_000 if len(looks) in (1, 4, 5, 6) else 0
        return look(limit, deliveries)

    monkeypatch.setattr(_time_limit.TimeLimit, "_look_at_loop", look_after_a_pause)
    queue.put("x")
    mesh.work(queue.topic, "c", await_interruption_unseen, time_limit=600)
    queue.await_count("finish", 1)
    assert len(looks) == 6  # Each pause counts for a quarter, so a job that hangs still ends.


def test_one_long_blockage_by_another_job_fails_no_job(node, queue, long_grace):
    events = []

    async def handler(job):
        if job.text == "blocks":
            let_pass(4.5)  # That is more than twice the limit.
            events.append("unblocked")
            return
        while not events:
            await asyncio.sleep(0)
        await asyncio.sleep(0.3)  # The watch gets a look at it.
        events.append("ended")

    queue.put("good", "blocks")
    wait(lambda: queue.stats()["depth"] == 2)
    answered = lambda: wait(lambda: queue.count("finish") + queue.count("requeue") == 2)  # noqa: E731
    work_async(node, queue, handler, answered, time_limit=2, concurrency=2)
    assert events == ["unblocked", "ended"]


@pytest.mark.parametrize("is_blocker_known", [True, False])
@pytest.mark.parametrize("limit", [600, None])
def test_a_job_may_block_a_shared_loop_within_its_own_limit(
    node, queue, short_grace, release, caplog, monkeypatch, is_blocker_known, limit
):
    # Only with nodes of 1.2, which tell no maximum, can a worker have no limit.
    monkeypatch.setattr(_time_limit.TimeLimit, "note_max_timeout", lambda *_: None)

    mails, ended_runs = Queue(node, f"{queue.topic}-mails"), []

    async def block():
        mails.put("x")
        wait(lambda: mails.count("postpone") and (ended_runs or "within its own time limit" in caplog.text))
        release.set()

    async def report(_):
        await (block() if is_blocker_known else asyncio.create_task(block()))

    async def mail(_):
        pass

    async def main():
        async with AsyncClient(node.address, timeout=600) as mesh:
            await mesh.work(mails.topic, "c", mail, time_limit=0.5)
            await mesh.work(queue.topic, "c", report, time_limit=limit)
            await asyncio.to_thread(queue.await_count, "finish", 1)
            await asyncio.to_thread(mails.await_count, "finish", 1)

    monkeypatch.setattr("nsqmesh._session.Session.end_run", lambda _, error: ended_runs.append(error))
    queue.put("x")
    asyncio.run(main())
    assert bool(ended_runs) == (limit is None)  # Nothing else would end a job without a limit that hangs.


@pytest.mark.parametrize("is_blocker_known", [True, False])
def test_a_job_that_has_begun_shares_the_blame_only_for_unknown_code(
    node, queue, release, caplog, monkeypatch, is_blocker_known
):
    mails, ended_runs, mail_has_begun = Queue(node, f"{queue.topic}-mails"), [], asyncio.Event()

    async def block():
        wait(lambda: ended_runs or "within its own time limit" in caplog.text)

    async def report(_):
        await mail_has_begun.wait()
        await (block() if is_blocker_known else asyncio.create_task(block()))

    async def mail(_):
        if not mail_has_begun.is_set():
            mail_has_begun.set()
            try:
                await ask_partner()
            finally:
                await asyncio.sleep(0.3)  # Until then, it takes its worker's only place.
                release.set()

    async def main():
        async with AsyncClient(node.address, timeout=600) as mesh:
            await mesh.work(queue.topic, "c", report, time_limit=600)
            await mesh.work(mails.topic, "c", mail, time_limit=0.5)
            await asyncio.to_thread(call_partner, release)

    monkeypatch.setattr(_time_limit, "_GRACE", 3)
    monkeypatch.setattr(_time_limit, "_has_outlasted", lambda *_: False)
    monkeypatch.setattr("nsqmesh._session.Session.end_run", lambda _, error: ended_runs.append(error))
    queue.put("x")
    mails.put("x")
    asyncio.run(main())
    assert bool(ended_runs) != is_blocker_known


def test_a_blocked_loop_does_not_hold_up_plain_handlers(node, queue, short_grace, release, caplog):
    plain = Queue(node, f"{queue.topic}-plain")

    async def block(_):
        wait(lambda: "runs no job until one returns" in caplog.text)
        for count in 1, 2, 3:
            let_pass(0.4)
            plain.put("x")
            plain.await_count("finish", count)
        release.set()

    async def main():
        async with AsyncClient(node.address, timeout=600) as mesh:
            await mesh.work(plain.topic, "c", id, time_limit=0.5)
            await mesh.work(queue.topic, "c", block, time_limit=0.5)
            await asyncio.to_thread(call_partner, release)

    queue.put("x")
    asyncio.run(main())
    assert plain.topic not in caplog.text


@pytest.mark.parametrize(
    "main",
    [
        "mesh = Client(); mesh.work(TOPIC, 'c', plain, time_limit=0.5); mesh.run()",
        "asyncio.run(awaited(block))",
        "asyncio.run(awaited(deaf))",
        "mesh = Client(); mesh.work(TOPIC, 'c', log_forever, time_limit=0.5); mesh.run()",
    ],
)
def test_run_ends_a_process_whose_handlers_are_all_stuck(queue, main):
    queue.put("x")
    with queue.run_program(f"""
        import concurrent.futures, contextlib, logging, time
        sys.modules["nsqmesh._time_limit"]._GRACE = sys.modules["nsqmesh._session"]._EXIT_GRACE = 0.2
        def plain(_):
            concurrent.futures.ThreadPoolExecutor().submit(time.sleep, 600).result()
        def log_forever(_):
            logging.root.addHandler(destination := logging.Handler())
            destination.emit = lambda _: time.sleep(600)
            logging.warning("to a server that hangs")
        async def block(_):
            time.sleep(600)
        async def deaf(_):
            while True:
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.Future()
        async def awaited(handler):
            mesh = AsyncClient()
            await mesh.work(TOPIC, "c", handler, time_limit=0.5)
            await mesh.run()
        faulthandler.cancel_dump_traceback_later()  # It would end the process with the same status.
        sys.stdout = open(1, "w", closefd=False)  # This one has a buffer.
        print("printed")
        {main}
    """) as process:
        assert (process.wait(PATIENCE), process.stdout.read()) == (1, "printed\n")
    assert queue.await_error()["error"].startswith(LIMIT_ERROR)


def test_a_signal_ends_a_process_that_one_stuck_handler_would_keep_alive(queue):
    queue.put("x")
    with queue.run_program("""
        import concurrent.futures, time
        sys.modules["nsqmesh._time_limit"]._GRACE = sys.modules["nsqmesh._session"]._EXIT_GRACE = 0.2
        faulthandler.cancel_dump_traceback_later()
        mesh, pool = Client(), concurrent.futures.ThreadPoolExecutor()
        mesh.work(TOPIC, "c", lambda _: pool.submit(time.sleep, 600), concurrency=2, time_limit=0.5)
        mesh.run()
    """) as process:
        queue.await_error()
        process.terminate()
        # On a busy machine, it may not have reached run.
        assert process.wait(PATIENCE) in (1, -signal.SIGTERM)


def test_a_loop_that_goes_from_one_blocking_job_to_the_next_is_not_stuck(node, queue, monkeypatch, caplog):
    monkeypatch.setattr(_time_limit, "_has_outlasted", lambda *_: False)
    monkeypatch.setattr(_time_limit, "_GRACE", 0.5)
    looks, look = [], _time_limit.TimeLimit._look_at_loop
    monkeypatch.setattr(_time_limit.TimeLimit, "_look_at_loop", lambda *args: looks.append(1) or look(*args))

    async def handler(_):
        enough = len(looks) + 4  # Twenty looks are as long as the limit and its grace.
        wait(lambda: len(looks) >= enough)

    queue.put(*"x" * 10)
    wait(lambda: queue.stats()["depth"] == 10)
    work_async(node, queue, handler, lambda: queue.await_count("finish", 10), concurrency=10)
    assert not caplog.records


def test_a_task_that_a_blocked_loop_has_cost_its_job_is_cancelled(node, queue, short_grace, caplog):
    cancelled = []

    async def handler(_):
        asyncio.get_running_loop().call_soon(wait, lambda: "will time out" in caplog.text)
        try:
            await ask_partner()
        finally:
            cancelled.append(True)

    queue.put("x")
    work_async(node, queue, handler, lambda: wait(lambda: cancelled))


def test_run_raises_if_all_handlers_are_stuck(mesh, queue, short_grace, release, monkeypatch):
    monkeypatch.setattr("nsqmesh._session._exit_after", lambda *_: None)
    queue.put("x")
    mesh.work(queue.topic, "c", lambda _: call_partner(release), time_limit=0.5)
    with pytest.raises(TimeoutError, match="are stuck"):
        mesh.run()


def test_a_job_beyond_the_limit_of_the_node_is_told_but_not_interrupted(tmp_path, caplog):
    def ask_partner_until_lost(job):
        wait(lambda: job.lost)
        wait(lambda: job.id in caplog.text)
        interrupted.append(job.interrupted.is_set())

    interrupted = []
    with (
        start_node(tmp_path, "--msg-timeout=1s", "--max-msg-timeout=3s", program=LAST_RELEASE) as node,
        Client(node.address, timeout=600) as mesh,
    ):
        Queue(node, "t").put("x")  # On a busy machine, its first attempt may be lost by late touches.
        mesh.work("t", "c", ask_partner_until_lost, msg_timeout=2)
        record = wait(lambda: [record for record in caplog.records if record.levelname == "ERROR"])[0]
    assert all(name in record.getMessage() for name in ("--max-msg-timeout", "time_limit", "job.lost"))
    assert "in ask_partner_until_lost" in caplog.text
    assert not any(interrupted)


def test_a_job_that_is_known_to_be_lost_is_not_begun(proxy, queue, caplog):
    began = []

    async def handler(job):
        began.append(job.text)
        if len(began) == 1:
            proxy.faults["/touch"] = lambda exchange: exchange.call_stale("ended")
            wait(lambda: caplog.text.count("lost job") == 2)
            await mesh.close()

    async def main():
        await mesh.work(queue.topic, "c", handler, concurrency=2, msg_timeout=4)
        await mesh.run()

    queue.put("first", "second")
    wait(lambda: queue.stats()["depth"] == 2)
    mesh = AsyncClient(proxy.address, timeout=600)
    asyncio.run(main())
    assert began == ["first"]


@pytest.mark.parametrize("limit", [0, -1, "60", float("inf")])
def test_an_invalid_limit_is_refused(mesh, limit):
    with pytest.raises((TypeError, ValueError), match="time_limit"):
        mesh.work("t", "c", id, time_limit=limit)
