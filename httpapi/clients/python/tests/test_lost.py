"""What becomes of a job that its worker takes for lost, although the mesh would still accept its finish."""

import asyncio
import threading
from pathlib import Path
from unittest import mock

import pytest
from harness import PATIENCE, wait

from nsqmesh import AsyncClient, Job, Postpone

SKIPPED = "the handler returned after it had read job.lost as true"


def work_with_false_alarm(proxy, queue, caplog, handler, until, *, is_async=False, **options):
    """Call a handler for one job, once a touch has been told that it has ended."""

    def alarmed(job):
        if proxy.requests("/postpone") or job.attempts > 1:
            return handler(job)
        proxy.faults["/touch"] = lambda exchange: exchange.call_stale("ended")
        wait(lambda: "has taken it back" in caplog.text)
        return handler(job)

    async def awaited(job):
        alarmed(job)

    async def main():
        async with AsyncClient(proxy.address, timeout=600) as mesh:
            await mesh.work(queue.topic, "c", awaited if is_async else alarmed, msg_timeout=6, **options)
            await asyncio.to_thread(until)

    queue.put("x")
    asyncio.run(main())


@pytest.mark.parametrize(("is_async", "concurrency"), [(False, 1), (False, 2), (True, 1)])
def test_a_return_after_reading_the_flag_fails_the_attempt(proxy, queue, caplog, is_async, concurrency):
    runs = []
    work_with_false_alarm(
        proxy,
        queue,
        caplog,
        lambda job: runs.append((job.attempts, job.lost)),
        lambda: queue.await_count("finish", 1),
        is_async=is_async,
        concurrency=concurrency,
    )
    assert runs == [(1, True), (2, False)]
    assert queue.await_error()["error"] == SKIPPED and SKIPPED in caplog.text


def test_a_handler_that_logs_the_whole_job_finishes_it(proxy, queue, caplog):
    logged = []
    work_with_false_alarm(
        proxy,
        queue,
        caplog,
        lambda job: logged.append(f"{job} {vars(job)}"),
        lambda: queue.await_count("finish", 1),
    )
    assert len(logged) == 1 and "'lost': True" in logged[0]


def test_the_handler_of_the_readme_does_its_work_even_on_the_last_attempt(proxy, queue, caplog):
    blocks = (Path(__file__).parents[1] / "README.md").read_text().split("```")
    saved = []
    names = {"Job": Job, "Postpone": Postpone, "render": lambda _: "page", "save": saved.append}
    exec(next(block for block in blocks if "def export(" in block).removeprefix("python"), names)
    queue.set_policy({"max-attempts": "1"})
    work_with_false_alarm(proxy, queue, caplog, names["export"], lambda: queue.await_count("finish", 1))
    assert (saved, queue.count("postpone")) == (["page"], 1)


@pytest.mark.parametrize(("concurrency", "raises"), [(1, False), (2, False), (2, True)])
def test_a_job_that_a_stop_has_abandoned_is_answered_if_its_handler_skips_it(
    mesh, queue, monkeypatch, concurrency, raises
):
    began, has_stopped = threading.Event(), threading.Event()

    def handler(job):
        began.set()
        has_stopped.wait(PATIENCE)
        if job.lost and raises:
            raise Postpone(0)

    monkeypatch.setattr("nsqmesh._worker._INTERRUPT_GRACE", 0)
    queue.put("x")
    mesh.work(queue.topic, "c", handler, stop_timeout=0, concurrency=concurrency)
    assert began.wait(PATIENCE)
    with pytest.raises(TimeoutError, match="abandoned"):
        mesh.close()
    has_stopped.set()
    assert queue.next_attempt() == (1 if raises else 2)
    assert raises or queue.await_error()["error"] == SKIPPED


def test_a_test_can_set_the_flag():
    job = Job("x")
    with mock.patch.object(job, "lost", True):
        assert job.lost
    assert not job.lost
    job.lost = True
    assert job.lost and not Job("y").lost
