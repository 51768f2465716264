"""The option on_commit, with two databases."""

import pytest
from api import TaskResultDoesNotExist
from asgiref.sync import async_to_sync
from django.db import connections, transaction
from django.db.transaction import TransactionManagementError, atomic, set_rollback
from django.test import TestCase
from project import reach
from shop import tasks

from nsqmesh import RequestError


@pytest.fixture
def waiting(project):
    project.configure(results=True, on_commit=True)
    yield project
    connections.close_all()


def test_without_the_option_or_a_transaction_a_task_goes_at_once(project):
    with atomic():
        tasks.echo.enqueue()
        assert project.signals == ["enqueued READY"]
    project.configure(on_commit=True)
    tasks.echo.enqueue()
    assert len(project.signals) == 2


@pytest.mark.parametrize("undone", ["default", "other", "savepoint", None])
@pytest.mark.parametrize(("outer", "inner"), [("default", "other"), ("other", "default")])
def test_a_task_waits_for_all_open_transactions(waiting, outer, inner, undone):
    with atomic(outer):
        with atomic(inner):
            with atomic(outer):
                result = tasks.echo.enqueue()
                reach(result, "READY")
                set_rollback(undone == "savepoint", outer)
            set_rollback(undone == inner, inner)
        assert waiting.signals == []
        set_rollback(undone == outer, outer)
    assert waiting.signals == ([] if undone else ["enqueued READY"])
    if undone:
        with pytest.raises(TaskResultDoesNotExist):
            result.refresh()
    else:
        waiting.start_worker("default")
        reach(result, "SUCCESSFUL")


def test_an_async_caller_waits_too(waiting):
    with atomic():
        async_to_sync(tasks.echo.aenqueue)()
        assert waiting.signals == []
    assert waiting.signals == ["enqueued READY"]


def test_a_refusal_raises_and_the_log_names_all_lost_tasks(waiting, caplog):
    with pytest.raises(RequestError, match="TOO_BIG"), atomic():
        sent, *lost = (tasks.echo.enqueue(word) for word in ("first", "x" * 2**21, "secret"))
    assert [result.id in caplog.text for result in (sent, *lost)] == [False, True, True]
    assert "secret" not in caplog.text and waiting.signals == ["enqueued READY"]
    with pytest.raises(TaskResultDoesNotExist):
        lost[1].refresh()


def test_a_receiver_that_raises_loses_only_the_later_tasks(waiting, caplog, monkeypatch):
    monkeypatch.setattr(waiting, "signals", None)
    with pytest.raises(AttributeError), atomic():
        sent, lost = tasks.echo.enqueue(), tasks.echo.enqueue()
    assert (sent.id in caplog.text, lost.id in caplog.text) == (False, True)


def test_a_test_case_publishes_only_what_it_captures(waiting):
    with atomic():
        tasks.echo.enqueue()
        with TestCase.captureOnCommitCallbacks(execute=True):
            tasks.echo.enqueue()
        set_rollback(True)
    assert waiting.signals == ["enqueued READY"]


def test_a_transaction_without_atomic_is_refused_as_by_django(waiting):
    transaction.set_autocommit(False)
    try:
        with pytest.raises(TransactionManagementError):
            tasks.echo.enqueue()
    finally:
        transaction.set_autocommit(True)
    assert waiting.signals == []
