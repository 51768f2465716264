"""A handler that returns after it has seen its interruption may have left its work undone."""

import asyncio
import inspect
import threading
from contextlib import suppress

import pytest
from harness import PATIENCE, await_interruption_unseen, wait

from nsqmesh import AsyncClient, _time_limit, _worker


@pytest.fixture(autouse=True)
def long_graces(monkeypatch):
    monkeypatch.setattr(_time_limit, "_GRACE", 600)
    monkeypatch.setattr(_worker, "_INTERRUPT_GRACE", PATIENCE)


def polls(job):
    wait(job.interrupted.is_set)


def waits(job):
    job.interrupted.wait(PATIENCE)


async def swallows(_):
    with suppress(asyncio.CancelledError):
        await asyncio.Future()


async def uncancels(job):
    await swallows(job)
    asyncio.current_task().uncancel()


async def swallows_in_another_task(job):
    await asyncio.create_task(swallows(job))


async def waits_on_a_thread(job):
    await asyncio.to_thread(waits, job)


SEEING = [polls, waits, swallows, uncancels, swallows_in_another_task]


def run_one_job(node, queue, handler, **options):
    """Start a worker, and stop it once its job has begun."""
    began = threading.Event()

    def plain(job):
        began.set()
        handler(job)

    async def awaited(job):
        began.set()
        await handler(job)

    async def main():
        async with AsyncClient(node.address, timeout=600) as mesh:
            is_async = inspect.iscoroutinefunction(handler)
            await mesh.work(queue.topic, "c", awaited if is_async else plain, **options)
            assert await asyncio.to_thread(began.wait, PATIENCE)

    queue.put("x")
    asyncio.run(main())


@pytest.mark.parametrize("handler", SEEING)
def test_in_a_stop_its_job_goes_back(node, queue, handler, caplog):
    run_one_job(node, queue, handler, stop_timeout=0)
    assert (queue.count("finish"), queue.next_attempt()) == (0, 1)
    assert "returned after it had seen its interruption" in caplog.text


@pytest.mark.parametrize("handler", [*SEEING, waits_on_a_thread])
def test_after_the_limit_its_job_fails(node, queue, handler):
    run_one_job(node, queue, handler, time_limit=0.5, stop_timeout=600)
    assert queue.await_error()["error"].startswith("TimeoutError: the job ran longer than its time limit")
    assert "returned after it had seen its interruption" in queue.await_trace()
    assert queue.count("finish") == 0


@pytest.mark.parametrize("options", [{"stop_timeout": 0}, {"time_limit": 0.5, "stop_timeout": 600}])
def test_a_handler_that_has_not_seen_it_finishes_its_job(node, queue, options):
    run_one_job(node, queue, await_interruption_unseen, **options)
    assert queue.count("finish") == 1


def test_asking_before_the_interruption_is_not_seeing_it(mesh, queue):
    answers = []

    def handler(job):
        answers.extend([job.interrupted.is_set(), job.interrupted.wait(0)])
        await_interruption_unseen(job)

    queue.put("x")
    mesh.work(queue.topic, "c", handler, stop_timeout=0)
    assert wait(lambda: answers) == [False, False]
    mesh.close()
    assert queue.count("finish") == 1


def test_a_task_that_swallows_the_end_of_its_event_loop_gives_its_job_back(queue):
    queue.put("x")
    with queue.run_program("""
        async def main():
            began = asyncio.Event()
            async def handler(_):
                began.set()
                try:
                    await asyncio.Future()
                except asyncio.CancelledError:
                    pass
            await AsyncClient().work(TOPIC, "c", handler)
            await began.wait()
        asyncio.run(main())
    """) as process:
        assert process.wait() == 0
    assert (queue.count("finish"), queue.next_attempt()) == (0, 1)


async def cancels_itself(job):
    asyncio.current_task().cancel()
    await swallows(job)


@pytest.mark.parametrize("handler", [cancels_itself, lambda job: job.interrupted.set() or waits(job)])
def test_a_handler_that_has_interrupted_itself_finishes_its_job(node, queue, handler, caplog):
    run_one_job(node, queue, handler, stop_timeout=600)
    assert (queue.count("finish"), caplog.text) == (1, "")
