"""A task that is cancelled, or that leaves its queue in another way, ends as FAILED."""

from concurrent.futures import CancelledError
from datetime import timedelta

import pytest
from api import default_task_backend as backend
from django.core.exceptions import ImproperlyConfigured
from django.db import transaction
from harness import wait
from project import classes_of, reach
from shop import tasks

from nsqmesh import Client, RequestError
from nsqmesh._tasks import _overdue


@pytest.fixture
def searches(monkeypatch):
    """Lists the id of each search. No publish counts as under way."""
    ids, search = [], Client._search
    monkeypatch.setattr(Client, "_longest_publish", lambda _: 0)
    monkeypatch.setattr(Client, "_search", lambda *words: ids.append(words[-1]) or search(*words))
    return ids


def status_of(result):
    result.refresh()
    return result.status


@pytest.mark.parametrize("has_results", [False, True])
def test_a_waiting_task_never_runs(bare, has_results):
    if has_results:
        bare.set_up()
    mail = tasks.echo.using(queue_name="mail")
    unwanted = mail.enqueue("unwanted")
    mail.enqueue(id=unwanted.id)
    assert [backend.cancel(id) for id in (unwanted.id, unwanted.id, "17")] == [
        "cancelled",
        "unknown",
        "unknown",
    ]
    bare.start_worker("mail")
    assert wait(lambda: tasks.calls) == [[(), {"id": unwanted.id}]]
    if has_results:
        assert (status_of(unwanted), classes_of(unwanted)) == ("FAILED", [CancelledError])


def test_a_task_that_awaits_its_commit_is_not_published(project, caplog):
    with transaction.atomic():
        result = tasks.echo.enqueue("unwanted")
        assert backend.cancel(result.id) == "cancelled"
    assert (status_of(result), classes_of(result), project.signals) == ("FAILED", [CancelledError], [])
    assert backend.cancel(result.id) == "unknown" and "not enqueued" not in caplog.text


def test_a_task_in_a_process_is_ended(project):
    result = tasks.slow.enqueue(600)
    project.start_process("default", "--processes=1", "--msg-timeout=8")
    reach(result, "RUNNING")
    assert backend.cancel(result.id) == "running"
    assert (classes_of(reach(result, "FAILED")), result.attempts) == ([CancelledError], 1)
    reach(tasks.echo.enqueue(), "SUCCESSFUL")
    assert project.mesh.count_letters(f"{project.prefix}.default", "django") == 0


def test_a_task_on_a_thread_goes_on_and_succeeds(project, searches):
    result = tasks.hold.enqueue()
    project.start_worker("default")
    reach(result, "RUNNING")
    searches.clear()
    assert (backend.cancel(result.id), status_of(result), searches) == ("running", "RUNNING", [])
    tasks.release.set()
    reach(result, "SUCCESSFUL")


def test_a_cancel_that_cannot_tell_raises(bare, monkeypatch):
    def cancel(_, topic, *__, **___):
        if topic.endswith(".default"):
            raise RequestError("a node is missing")
        return outcome

    monkeypatch.setattr(Client, "cancel", cancel)
    outcome = "running"
    assert backend.cancel("a" * 32) == "running"
    outcome = "unknown"
    with pytest.raises(RequestError, match="missing"):
        backend.cancel("a" * 32)
    bare.configure(queues=[])
    with pytest.raises(ImproperlyConfigured, match="QUEUES"):
        backend.cancel("a" * 32)


def test_a_dropped_task_has_failed_once_it_is_overdue(project, monkeypatch):
    dropped, waiting = tasks.echo.enqueue(), tasks.echo.enqueue()
    later = tasks.echo.using(run_after=timedelta(hours=1)).enqueue()
    for result in dropped, later:
        assert project.mesh.cancel(f"{project.prefix}.default", result.id, field="/id") == "cancelled"
    assert status_of(dropped) == "READY"  # Its publish might be under way.
    monkeypatch.setattr(Client, "_longest_publish", lambda _: 0)
    assert list(map(status_of, [dropped, waiting, later])) == ["FAILED", "READY", "READY"]
    assert "has left its queue" in dropped.errors[0].traceback
    assert backend._broker.results.read(dropped.id).status == "READY"


def test_a_task_whose_worker_died_after_a_cancel_fails_at_its_limit(project, searches):
    result = tasks.slow.enqueue(600)
    worker = project.start_process("default", "--time-limit=2")
    reach(result, "RUNNING")
    worker.kill()
    backend.cancel(result.id)
    project.tool("channel", "empty", f"{project.prefix}.default/django", "--yes")
    _overdue._checks.clear()
    wait(lambda: _overdue._checks.clear() or status_of(result) == "FAILED")


def test_a_task_is_searched_once_a_minute_and_only_a_whole_search_counts(project, searches, monkeypatch):
    result = tasks.echo.enqueue()
    assert status_of(result) == "READY"
    project.mesh.cancel(f"{project.prefix}.default", result.id, field="/id")
    assert (status_of(result), len(searches)) == ("READY", 1)

    def fail(*_):
        raise RequestError("a node is missing")

    with monkeypatch.context() as patch:
        patch.setattr(_overdue, "_CHECK_INTERVAL", 0)
        patch.setattr(Client, "_search", fail)
        assert status_of(result) == "READY"
    _overdue._checks.clear()
    searches.clear()
    assert (status_of(result), status_of(result)) == ("FAILED", "FAILED")
    assert len(searches) == len(backend.queues) + 1
    backend._broker.results.write(
        backend._broker.results.read(result.id)
    )  # The finding was about the earlier record.
    assert status_of(result) == "READY"


def test_a_task_that_was_moved_to_another_queue_still_waits(project, searches):
    result = tasks.echo.enqueue()
    job = project.mesh._search(f"{project.prefix}.default", "/id", result.id)
    project.mesh.publish(f"{project.prefix}.mail", job.body)
    project.mesh.cancel(f"{project.prefix}.default", result.id, field="/id")
    assert (status_of(result), backend.cancel(result.id)) == ("READY", "cancelled")


def test_searches_of_a_backlog_get_only_a_share_of_the_time(project, searches, monkeypatch):
    monkeypatch.setattr(_overdue, "_SEARCH_SHARE", 1e-9)
    results = [tasks.echo.enqueue() for _ in range(3)]
    assert (list(map(status_of, results)), len(searches)) == (["READY"] * 3, 1)
