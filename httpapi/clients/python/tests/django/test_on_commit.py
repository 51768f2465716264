"""Tasks that wait for their transactions, with two databases."""

from contextlib import ExitStack
from datetime import timedelta
from functools import partial

import pytest
from api import TaskResultDoesNotExist
from asgiref.sync import async_to_sync
from django.db import connections, transaction
from django.db.transaction import TransactionManagementError, atomic, set_rollback
from django.test import TestCase, override_settings
from project import reach
from shop import tasks

from nsqmesh import Client, RequestError


@pytest.fixture
def waiting(project):
    yield project
    connections.close_all()


def count_in(project, queue):
    return project.mesh.counts(f"{project.prefix}.{queue}").waiting


def lines_about(result, caplog):
    return [line for line in caplog.messages if result.id in line]


def fail(error):
    raise error


def test_a_task_goes_at_once_outside_a_transaction_or_on_request(project):
    tasks.echo.enqueue()
    assert project.signals == ["enqueued READY"]
    project.configure(on_commit=False)
    with atomic():
        tasks.echo.enqueue()
        assert len(project.signals) == 2


@pytest.mark.parametrize("undone", ["default", "other", "savepoint", None])
@pytest.mark.parametrize(("outer", "inner"), [("default", "other"), ("other", "default")])
def test_a_task_waits_for_all_open_transactions(waiting, caplog, outer, inner, undone):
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
    assert ["has not committed" in line for line in lines_about(result, caplog)] == [True] * bool(undone)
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


def test_a_refusal_raises_after_the_other_tasks_and_hooks(waiting, caplog):
    waiting.set_policy(".mail", "max-depth=1")
    (mail := tasks.echo.using(queue_name="mail")).enqueue()
    with pytest.raises(RequestError, match="TOO_BIG"), atomic():
        refused = [tasks.echo.enqueue("x" * 2**21), mail.enqueue("secret")]
        transaction.on_commit(partial(tasks.echo.enqueue))
        sent = tasks.echo.enqueue()
    assert count_in(waiting, "default") == 2 and lines_about(sent, caplog) == []
    for result, code in zip(refused, ["TOO_BIG", "QUEUE_FULL"], strict=True):
        (line,) = lines_about(result, caplog)
        assert code in line and "secret" not in line
        with pytest.raises(TaskResultDoesNotExist):
            result.refresh()
    with atomic():
        tasks.echo.enqueue()


def test_a_hook_that_raises_loses_no_task(waiting, caplog):
    with pytest.raises(ZeroDivisionError), atomic():
        tasks.echo.enqueue()
        transaction.on_commit(partial(fail, ZeroDivisionError))
        tasks.echo.enqueue()
        with atomic():
            undone = tasks.echo.enqueue()
            set_rollback(True)
    assert count_in(waiting, "default") == 2 and len(lines_about(undone, caplog)) == 1


def test_a_receiver_that_raises_loses_no_task_or_hook(waiting, monkeypatch):
    monkeypatch.setattr(waiting, "signals", None)
    with pytest.raises(AttributeError), atomic():
        tasks.echo.enqueue(), tasks.echo.enqueue()
        transaction.on_commit(tasks.plain)
    assert count_in(waiting, "default") == 2 and tasks.calls == ["plain"]


@pytest.mark.parametrize("in_publish", [False, True])
def test_the_log_names_the_tasks_that_an_exit_drops(waiting, caplog, monkeypatch, in_publish):
    with pytest.raises(SystemExit) as _kept_alive, atomic():
        if in_publish:
            monkeypatch.setattr(Client, "publish", lambda *_, **__: fail(SystemExit))
        else:
            transaction.on_commit(partial(fail, SystemExit))
        lost = tasks.echo.enqueue(), tasks.echo.enqueue()
    assert [len(lines_about(result, caplog)) for result in lost] == [1, 1] and waiting.signals == []


@pytest.mark.parametrize(
    ("fault", "tried"),
    [
        (lambda exchange: setattr(exchange, "close_connection", True), 1),
        (lambda exchange: exchange.respond(502, b"Bad Gateway"), 1),
        (lambda exchange: exchange.respond(503, b'{"message": "NO_QUORUM"}'), 2),
    ],
)
def test_a_commit_waits_once_for_a_mesh_or_queue_that_is_away(bare, proxy, caplog, fault, tried):
    proxy.faults["/pub"] = fault
    healthy = bare.tasks["default"]
    bare.configure(nodes=[proxy.address], retry_for=0)
    bare.enter_context(override_settings(TASKS=bare.tasks | {"healthy": healthy}))
    with pytest.raises(RequestError), atomic():
        lost = tasks.echo.enqueue(), tasks.echo.enqueue()
        tasks.echo.using(queue_name="mail").enqueue()
        tasks.echo.using(backend="healthy").enqueue()
    assert len(proxy.requests("/pub")) == len(bare.signals) == tried and count_in(bare, "default") == 1
    assert [["may not be" in line for line in lines_about(one, caplog)] for one in lost] == [[True], [False]]


def test_a_transaction_in_a_hook_publishes_only_its_own_tasks(waiting):
    @atomic
    def hook():
        tasks.echo.enqueue()

    with atomic():
        transaction.on_commit(hook)
        transaction.on_commit(lambda: tasks.calls.append(len(waiting.signals)))
        tasks.echo.enqueue()
    assert tasks.calls == [1] and len(waiting.signals) == 2


@pytest.mark.parametrize(
    ("setting", "days", "words"),
    [("", 367, "366 days"), ("max-defer=2d", 3, "max-defer=48h"), ("message-ttl=2d", 3, "message-ttl=48h")],
)
def test_a_run_after_that_the_policy_rules_out_raises_before_the_commit(waiting, setting, days, words):
    waiting.set_policy(".default", setting or "max-depth=9")
    with atomic():
        with pytest.raises(RequestError, match=words) as refusal:
            tasks.echo.using(run_after=timedelta(days=days)).enqueue()
        tasks.echo.using(run_after=timedelta(days=1)).enqueue()
    assert refusal.value.code == "INVALID_DEFER" and waiting.signals == ["enqueued READY"]


def test_a_policy_that_cannot_be_read_is_asked_for_once_and_stops_no_task(bare, proxy):
    proxy.faults["/policy"] = lambda exchange: exchange.respond(503, b"")
    bare.configure(nodes=[proxy.address])
    with atomic():
        for _ in range(2):
            tasks.echo.using(run_after=timedelta(minutes=1)).enqueue()
    assert len(proxy.requests("/policy")) == 1 and len(bare.signals) == 2


def test_a_test_case_publishes_only_what_it_captures(waiting):
    with atomic():
        tasks.echo.enqueue()
        with TestCase.captureOnCommitCallbacks(execute=True):
            tasks.echo.enqueue()
        set_rollback(True)
    assert waiting.signals == ["enqueued READY"]


def test_a_captured_task_raises_its_refusal(waiting):
    with atomic(), pytest.raises(RequestError), TestCase.captureOnCommitCallbacks(execute=True):
        tasks.echo.enqueue("x" * 2**21)


@pytest.fixture
def manual(waiting):
    """The program commits the database "other" itself."""
    transaction.set_autocommit(False, "other")
    yield waiting
    transaction.rollback("other")
    transaction.set_autocommit(True, "other")


@pytest.mark.parametrize("around", [ExitStack, partial(atomic, "other")])
def test_a_task_does_not_wait_for_a_manual_commit(manual, around):
    with around():
        tasks.echo.enqueue()
        with atomic():
            tasks.echo.enqueue()
            assert len(manual.signals) == 1
        assert len(manual.signals) == 2


def test_with_the_option_a_manual_transaction_is_refused_as_by_django(manual):
    manual.configure(on_commit=True)
    with pytest.raises(TransactionManagementError):
        tasks.echo.enqueue()
    assert manual.signals == []
