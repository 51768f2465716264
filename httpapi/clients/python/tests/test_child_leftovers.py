"""What a job or its child process leaves behind."""

# ruff: noqa: F811

import subprocess
import sys
from pathlib import Path

import handlers
import pytest
from children import is_alive, limit_once_ready, notes, run_worker  # noqa: F401
from harness import PATIENCE, wait

from nsqmesh import _process

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")


@pytest.fixture
def shares(mesh, queue, notes):
    """Runs jobs and a good one after them, and returns how many each child has had."""

    def run(*jobs, **options):
        queue.set_policy({"max-attempts": "1"})
        queue.put(*jobs, "good")
        wait(lambda: queue.stats()["depth"] == len(jobs) + 1)
        mesh.work(queue.topic, "c", handlers.handle, processes=1, **options)
        wait(lambda: notes("good"))
        mesh.close()
        runs = notes.pids("good", *set(jobs))
        return [count for child in notes.pids("children") if (count := runs.count(child))]

    return run


def segments(notes):
    return [name for (name,) in notes("memory") if Path("/dev/shm", name).exists()]


@pytest.mark.parametrize("change", handlers.CHANGES)
def test_what_a_failed_job_has_changed_does_not_reach_the_next(shares, monkeypatch, caplog, change):
    monkeypatch.setenv("CHANGE", change)
    assert shares("changes_and_fails") == [1, 1]
    assert ("timer" if "alarm" in change else change) in caplog.text.partition("a process of")[2].split("\n")[
        0
    ]


def test_a_job_that_quits_at_its_limit_counts_as_failed(shares, monkeypatch, limit_once_ready):
    monkeypatch.setattr(_process, "_RAISE_AFTER", PATIENCE)
    monkeypatch.setenv("CHANGE", "working directory")
    assert shares("changes_and_quits", time_limit=1) == [1, 1]


@pytest.mark.parametrize("change", [name for name in handlers.CHANGES if name != "alarm"])
def test_what_a_finished_job_has_changed_stays_after_a_failure(shares, monkeypatch, change):
    monkeypatch.setenv("CHANGE", change)
    assert shares("changes", "reject") == [3]


@pytest.mark.parametrize(
    ("job", "finishes"), [("leaks_descriptors", 2), ("leaks_all_but_a_few", 2), ("lacks_descriptors", 1)]
)
def test_a_child_without_descriptors_is_replaced(shares, queue, job, finishes):
    assert (shares(job, recycle_mb=500), queue.count("finish")) == ([1, 1], finishes)


def test_a_mapped_file_does_not_count_as_growth(shares, notes):
    if "tmpfs" in subprocess.check_output(["stat", "-fc%T", notes.folder], text=True):
        pytest.skip("its files are memory")
    assert shares("maps_a_file", recycle_mb=90) == [2]


def test_a_context_variable_does_not_reach_the_next_job(shares, notes):
    assert (shares("sets_a_tenant", "sets_a_tenant"), notes("tenant")) == ([3], [["nobody"]] * 2)


def test_the_generator_of_a_failed_job_is_closed_before_the_next(shares, notes):
    assert (shares("fails_in_a_generator", "follows"), notes("order")) == ([3], [["closed"], ["next"]])


@pytest.mark.parametrize(("job", "victim"), [("starts_a_program", "sleep"), ("starts_a_thread", "threads")])
def test_a_recycling_that_kills_something_says_so(shares, caplog, monkeypatch, job, victim):
    monkeypatch.setattr(_process, "EXIT_TIME", 1 if victim == "threads" else PATIENCE)
    shares(job, recycle_jobs=1)
    assert any("has killed programs" in line and victim in line for line in caplog.messages)


def test_the_helpers_of_a_pool_are_not_reported_as_killed(shares, caplog, monkeypatch):
    monkeypatch.setattr(_process, "EXIT_TIME", PATIENCE)
    monkeypatch.setattr(_process, "_FOLLOW_TIME", PATIENCE)
    assert shares("uses_a_pool", recycle_jobs=1) == [1, 1] and "killed" not in caplog.text


def test_the_kill_of_a_job_leaves_no_shared_memory(mesh, queue, notes, limit_once_ready, monkeypatch):
    monkeypatch.setattr(_process, "_RAISE_AFTER", 0.1)
    monkeypatch.setattr(_process, "_KILL_AFTER", 0.1)
    notes.touch("as joblib")
    queue.put("holds_memory")
    mesh.work(queue.topic, "c", handlers.handle, processes=1, time_limit=1)
    queue.await_error()
    assert len(notes("memory")) == 2 and not any(map(is_alive, notes.pids("spawned")))
    wait(lambda: not segments(notes))


def test_the_kill_of_a_worker_leaves_no_shared_memory(queue, notes):
    queue.put("holds_memory")
    with run_worker(queue, "processes=1") as worker:
        wait(lambda: notes("ready"))
        assert segments(notes)
        worker.kill()
        wait(lambda: not segments(notes))
