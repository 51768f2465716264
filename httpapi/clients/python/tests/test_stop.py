import asyncio
import select
import signal
import threading

import pytest
from harness import PATIENCE, Exchange, wait

from nsqmesh import AsyncClient, Client, Reject, _worker


def test_an_idle_worker_does_not_wait_for_its_poll(mesh, queue, secured, monkeypatch, caplog):
    monkeypatch.setattr(_worker, "_POLL_WAIT", 300)
    with Client(secured.addresses["https"], **secured.login, timeout=600) as encrypted:
        encrypted.work("idle", "c", id)
        mesh.work(queue.topic, "c", id)
        queue.await_poll()
        mesh.close()
    wait(
        lambda: not any(thread.name.startswith(f"nsqmesh {queue.topic}/") for thread in threading.enumerate())
    )
    assert not caplog.records


@pytest.mark.parametrize("is_direct", [True, False])
def test_jobs_that_cross_the_stop_go_back_unrun(proxied, proxy, queue, is_direct):
    ran, hung_up = [], []

    def respond_late(exchange):
        wait(proxied._session.closing.done)
        hung_up.extend(select.select([exchange.connection], [], [], PATIENCE if is_direct else 1)[0])
        queue.put("x")
        wait(lambda: queue.stats()["depth"])
        exchange.pass_on()

    proxy.poses_as_node = is_direct
    proxied.work(queue.topic, "c", ran.append)
    proxy.faults["/receive"] = respond_late
    wait(lambda: not proxy.faults)
    proxied.close()
    assert bool(hung_up) == is_direct
    assert (ran, queue.count("postpone"), queue.next_attempt()) == ([], 1, 1)


def test_an_interrupted_job_goes_back_and_keeps_its_attempt(proxied, proxy, queue, monkeypatch):
    monkeypatch.setattr(_worker, "_INTERRUPT_GRACE", PATIENCE)
    proxy.faults["/postpone"] = Exchange.await_hangup  # The first try meets a frozen node.
    began = threading.Event()

    def handler(job):
        began.set()
        assert job.interrupted.wait(PATIENCE)
        raise Reject("only because of the interruption")

    queue.put("x")
    worker = proxied.work(queue.topic, "c", handler, stop_timeout=0)
    assert began.wait(PATIENCE)
    worker.stop()
    assert queue.next_attempt() == 1


def test_a_stop_cancels_tasks_also_if_run_is_cancelled(node, queue):
    async def main():
        mesh, began = AsyncClient(node.address), asyncio.Event()

        async def handler(_):
            began.set()
            await asyncio.Future()

        await mesh.work(queue.topic, "c", handler, stop_timeout=0)
        await began.wait()
        with pytest.raises(TimeoutError, match=r"^$"):
            await asyncio.wait_for(mesh.run(), 0.01)

    queue.put("x")
    asyncio.run(main())
    assert queue.next_attempt() == 1


def test_a_hung_job_is_abandoned_and_not_finished(mesh, queue, monkeypatch):
    monkeypatch.setattr(_worker, "_INTERRUPT_GRACE", 0)
    jobs, release = [], threading.Event()
    queue.put("x")
    mesh.work(queue.topic, "c", lambda job: jobs.append(job) or release.wait(PATIENCE), stop_timeout=0.5)
    with pytest.raises(TimeoutError, match=wait(lambda: jobs)[0].id):
        mesh.close()
    assert (queue.count("finish"), queue.count("in_flight")) == (0, 1)
    release.set()


def test_a_handler_can_end_run_and_the_client_can_start_again(mesh, queue):
    queue.put("x", "y", "z")
    for finished in 1, 2:
        mesh.work(queue.topic, "c", lambda _: mesh.close())
        mesh.run()
        assert (queue.count("finish"), queue.count("in_flight")) == (finished, 0)


def test_handlers_of_two_workers_can_close_together(mesh, queue):
    both_run = threading.Barrier(2, timeout=PATIENCE)
    for _ in range(2):
        mesh.work(queue.topic, "c", lambda _: (both_run.wait(), mesh.close()))
    queue.put("x", "y")
    mesh.run()
    assert queue.count("finish") == 2


def test_only_run_takes_signals(node, queue):
    async def main():
        before = signal.getsignal(signal.SIGTERM)
        async with AsyncClient(node.address) as mesh:
            await mesh.work(queue.topic, "c", id)
            assert signal.getsignal(signal.SIGTERM) == before
            run = asyncio.create_task(mesh.run())
            await asyncio.sleep(0)
            assert signal.getsignal(signal.SIGTERM) != before
        await run
        assert signal.getsignal(signal.SIGTERM) == before

    asyncio.run(main())


# Its job says when `run` has taken the signals, and when the stop has begun. It ends with its input.
PROGRAM = """
    import signal, threading, time
    def handler(job):
        while signal.getsignal(signal.SIGTERM).__class__.__name__ != "method":
            time.sleep(0.01)
        print("running")
        threading.Event.wait(job.interrupted)  # The job must not count as having seen it.
        print("stopping")
        sys.stdin.read()
    def plain():
        mesh = Client()
        mesh.work(TOPIC, "c", handler, stop_timeout=0)
        mesh.run()
    async def awaited():
        mesh = AsyncClient()
        await mesh.work(TOPIC, "c", handler, stop_timeout=0)
        await asyncio.gather(mesh.run(), AsyncClient().run())
    sys.modules["nsqmesh._worker"]._INTERRUPT_GRACE = 600
    """


@pytest.mark.parametrize("main", ["plain()", "asyncio.run(awaited())"])
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.parametrize("twice", [False, True])
def test_a_signal_lets_the_job_end_and_a_second_ends_the_process(queue, main, number, twice):
    queue.put("x", "y")
    with queue.run_program(PROGRAM + main) as process:
        assert process.stdout.readline() == "running\n"
        process.send_signal(number)
        assert process.stdout.readline() == "stopping\n"
        if twice:
            wait(lambda: process.send_signal(number) or process.poll())
        else:
            process.stdin.close()
        assert (process.wait(), queue.count("finish")) == ((128 + number, 0) if twice else (0, 1))


def test_a_signal_that_a_wrapper_repeats_counts_once(queue):
    with queue.run_program("""
        import signal
        sys.modules["nsqmesh._signals"].monotonic = lambda: 1
        async def main():
            run = asyncio.create_task(AsyncClient().run())
            await asyncio.sleep(0)
            signal.raise_signal(signal.SIGTERM)
            signal.raise_signal(signal.SIGTERM)
            await run
        asyncio.run(main())
    """) as process:
        assert process.wait() == 0


def test_a_program_that_just_ends_strands_no_job(queue):
    queue.put("x")
    with queue.run_program("""
        import threading
        began = threading.Event()
        def handler(job):
            began.set()
            mesh._session._consumers[0]._stopping.wait()
            raise RuntimeError("cannot schedule new futures after interpreter shutdown")
        mesh = Client()
        mesh.work(TOPIC, "c", handler)
        began.wait()
    """) as process:
        assert (process.wait(), queue.count("postpone"), queue.next_attempt()) == (0, 1, 1)
