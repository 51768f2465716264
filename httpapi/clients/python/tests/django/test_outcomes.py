"""What becomes of a task's result and signals when the task, its worker or a write fails."""

import threading

import pytest
from api import task_finished, task_started
from django import db
from harness import PATIENCE, wait
from project import classes_of, output_of, reach
from shop import tasks

from nsqmesh import Client, Reject, RequestError
from nsqmesh._tasks._message import message_of
from nsqmesh.django import _attempt


def test_a_result_goes_through_its_states(project):
    result = tasks.hold.enqueue()
    assert (reach(result, "READY").attempts, result.started_at) == (0, None)
    project.start_worker()
    assert (reach(result, "RUNNING").attempts, result.finished_at) == (1, None)
    tasks.release.set()
    assert reach(result, "SUCCESSFUL").return_value == "released"
    assert 0 < len(result.worker_ids[0]) < 64


def test_a_task_that_changes_its_arguments_does_not_change_its_result(project):
    project.start_worker("default")
    result = tasks.clear.get_result(reach(tasks.clear.enqueue([1], second=[2]), "SUCCESSFUL").id)
    assert (result.args, result.kwargs) == ([[1]], {"second": [2]})


def test_a_retried_task_finishes_once(project):
    project.start_worker()
    result = reach(tasks.flaky.enqueue(2), "SUCCESSFUL")
    assert (result.return_value, result.attempts, classes_of(result)) == (3, 3, [tasks.Order.Missing] * 2)
    assert "in flaky" in result.errors[0].traceback and result.started_at < result.last_attempted_at
    project.stop_worker()
    assert sorted(project.signals) == ["enqueued READY", "finished SUCCESSFUL", *["started RUNNING"] * 3]


def test_between_attempts_a_task_is_ready(project):
    project.set_policy(".*", "retry-delay=1h")
    result = tasks.flaky.enqueue(1)
    project.start_worker()
    wait(lambda: result.refresh() or result.errors)
    assert (result.status, result.finished_at) == ("READY", None)


def test_attempts_are_counted_without_results_and_beyond_the_history(project):
    project.set_policy(".*", "max-attempts=0")
    project.start_worker("default")
    result = reach(tasks.flaky.enqueue(12), "SUCCESSFUL")
    assert (result.attempts, len(result.errors), result.worker_ids.count("unknown")) == (13, 10, 3)
    project.stop_worker()
    project.configure()
    project.start_worker("default")
    tasks.flaky.enqueue(15)
    wait(lambda: tasks.calls[13:] == [1, 2, 3])


@pytest.mark.parametrize(
    ("name", "status", "attempts", "errors"),
    [
        ("Reject", "FAILED", [1], 1),
        ("group", "FAILED", [1], 1),
        ("Postpone", "SUCCESSFUL", [1, 1], 0),
        ("SystemExit", "SUCCESSFUL", [1, 2], 1),
    ],
)
def test_an_exception_says_what_becomes_of_a_task(project, name, status, attempts, errors):
    result = tasks.raise_once.enqueue(name)
    project.start_worker("default")
    wait(lambda: f"finished {status}" in project.signals)
    assert (reach(result, status).attempts, len(result.errors)) == (attempts[-1], errors)
    assert tasks.calls == attempts and project.signals.count(f"finished {status}") == 1


def test_a_task_that_is_sent_back_counts_from_one_and_keeps_its_errors(project):
    result = tasks.flaky.enqueue(3)
    project.start_worker("default")
    project.await_letters()
    assert reach(result, "FAILED").finished_at and project.signals[-1] == "finished FAILED"
    project.tool("dead-letter", "send-back", f"{project.prefix}-dead", "--all", "--yes")
    assert (reach(result, "SUCCESSFUL").return_value, len(result.errors)) == (1, 3)


def test_a_task_that_crashes_its_worker_fails_until_it_is_sent_back(project):
    """The second channel keeps the letter, which must not make the next run look failed."""
    project.set_policy(".*", "max-attempts=1")
    for channel in "keep", "report":
        project.tool("channel", "create", f"{project.prefix}-dead/{channel}")
    result = tasks.crash.enqueue()
    output_of(project.start_process("default", "--msg-timeout=3"))
    assert classes_of(reach(result, "FAILED")) == [RuntimeError] and result.finished_at > result.started_at

    tasks.calls.append("mended")
    project.start_worker("default")
    project.tool("dead-letter", "send-back", f"{project.prefix}-dead", "--channel=keep", "--all", "--yes")
    assert reach(result, "RUNNING").finished_at is None
    tasks.release.set()
    reach(result, "SUCCESSFUL")


def test_the_next_attempt_notes_a_crash(project):
    result = tasks.crash.enqueue()
    output_of(project.start_process("default", "--msg-timeout=3"))
    tasks.calls.append("mended")
    tasks.release.set()
    project.start_worker("default")
    assert (reach(result, "SUCCESSFUL").attempts, classes_of(result)) == (2, [RuntimeError])


def test_a_task_that_has_succeeded_is_not_run_again(project):
    project.start_worker("default")
    result = reach(tasks.echo.enqueue(1), "SUCCESSFUL")
    for argument in 1, 2:  # Only the first is the same call.
        project.publish({"task": "shop.tasks.echo", "args": [argument], "id": result.id})
    wait(lambda: len(tasks.calls) == 2)
    project.stop_worker()
    assert [args for args, _ in tasks.calls] == [(1,), (2,)]
    assert reach(result, "SUCCESSFUL").return_value == [[1], {}]


def test_a_late_write_does_not_undo_a_success(project):
    result = tasks.hold.enqueue()
    project.start_worker("default")
    reach(result, "RUNNING")
    running = project.mesh.find(f"{project.prefix}-results", result.id).body
    tasks.release.set()
    reach(result, "SUCCESSFUL")
    project.mesh.publish(f"{project.prefix}-results", running)
    assert tasks.hold.get_result(result.id).status == "SUCCESSFUL"


@pytest.mark.parametrize(
    ("kind", "error", "words"),
    [
        ("object", TypeError, "Unsupported type"),
        ("nan", TypeError, "is not JSON"),
        ("bytes", TypeError, "is not JSON"),
        ("huge", Reject, "cannot be kept"),
    ],
)
def test_a_return_value_that_cannot_be_kept_is_not_retried(project, kind, error, words):
    project.start_worker("default")
    result = reach(tasks.produce.enqueue(kind), "FAILED")
    assert classes_of(result) == [error] and words in result.errors[0].traceback
    assert "cannot be kept" in project.await_letters()[0]
    assert tasks.calls == [kind]


def test_large_arguments_give_way_to_the_outcome(project):
    project.start_worker("default")
    assert len(reach(tasks.produce.enqueue("large", "x" * 900_000), "SUCCESSFUL").return_value) == 400_000
    tasks.calls.clear()
    nearly_all = "x" * (1024 * 1024 - 150)
    result = reach(tasks.flaky.enqueue(3, nearly_all), "FAILED")
    assert [error.traceback[-8:] for error in result.errors] == ["not yet\n"] * 3


def test_a_task_waits_while_its_start_cannot_be_stored(project, monkeypatch, caplog):
    monkeypatch.setattr("nsqmesh._tasks._attempt._POSTPONEMENT", 0.05)
    project.configure(results=True, retry_for=0)
    project.start_worker("default")
    project.set_policy("-results", "max-depth=1")
    project.mesh.publish(f"{project.prefix}-results", {"id": "filler"})
    project.publish({"task": "shop.tasks.flaky", "args": [0], "id": "a" * 32})
    wait(lambda: caplog.text.count("waits until its result can be stored") > 3)
    assert tasks.calls == []
    project.set_policy("-results", "max-depth=0")
    assert wait(lambda: tasks.calls) == [1]


def test_tasks_that_were_accepted_succeed_although_the_results_are_full(project):
    project.set_policy("-results", "max-depth=2")
    results = [tasks.echo.enqueue(number) for number in range(2)]
    project.start_worker("default")
    assert [reach(result, "SUCCESSFUL").return_value for result in results] == [[[0], {}], [[1], {}]]
    project.publish({"task": "shop.tasks.echo", "args": [0], "id": results[0].id})
    project.await_count("finish", 3)
    assert len(tasks.calls) == 2


def test_a_refused_success_does_not_run_the_task_again(project, monkeypatch, caplog):
    monkeypatch.setattr("nsqmesh._tasks._attempt._WRITE_PAUSE", 0.01)
    project.start_worker("default")
    result = reach(tasks.hold.enqueue(), "RUNNING")
    project.mesh.cancel(f"{project.prefix}-results", result.id)  # Now the success can replace nothing.
    project.mesh.publish(f"{project.prefix}-results", {"id": "filler"})
    project.set_policy("-results", "max-depth=1")
    tasks.release.set()
    wait(lambda: "has run, and waits" in caplog.text)
    project.set_policy("-results", "max-depth=0")
    wait(lambda: "finished SUCCESSFUL" in project.signals)
    assert (reach(result, "SUCCESSFUL").errors, tasks.calls) == ([], [1])


def test_a_stop_gives_a_task_with_a_refused_success_back(project, monkeypatch, caplog):
    publish = Client.publish

    def refuse_success(client, topic, body, **options):
        if b"SUCCESSFUL" in body:
            raise RequestError("no majority", code="NO_QUORUM", status=503)
        return publish(client, topic, body, **options)

    monkeypatch.setattr(Client, "publish", refuse_success)
    project.set_policy(".*", "max-attempts=1")
    result = tasks.flaky.enqueue(0)
    project.start_worker("default", "--stop-timeout=0")
    wait(lambda: "has run, and waits" in caplog.text)
    project.stop_worker()
    assert reach(result, "READY").errors == [] and "finished FAILED" not in project.signals


def test_a_task_that_raises_after_its_time_limit_has_failed(project, monkeypatch):
    jobs = []
    monkeypatch.setattr("nsqmesh._time_limit._GRACE", PATIENCE)  # A slow test must not leave the task stuck.
    monkeypatch.setattr(_attempt, "message_of", lambda job, queue: jobs.append(job) or message_of(job, queue))
    project.set_policy(".*", "max-attempts=1")
    project.start_worker("default", "--time-limit=0.05")
    result = tasks.hold.enqueue(fails=True)
    wait(lambda: jobs and jobs[0].interrupted.is_set() and tasks.calls)
    tasks.release.set()
    assert classes_of(reach(result, "FAILED")) == [OSError] and "time limit" in project.await_letters()[0]


def test_a_stuck_task_fails_and_ends_its_worker(project):
    project.set_policy(".*", "max-attempts=1")
    result = tasks.slow.enqueue(600)
    worker = project.start_process("--time-limit=0.05")
    output = output_of(worker)
    assert "CommandError: the handlers of" in output and worker.returncode == 1
    assert f"'shop.tasks.slow' with the id {result.id}) fails, and its handler is stuck" in output
    assert "time limit" in reach(result, "FAILED").errors[0].traceback


def test_a_stuck_task_that_fails_later_leaves_the_result_to_the_next_attempt(project, caplog):
    project.set_policy(".*", "retry-delay=1h")
    project.start_worker("default", "--time-limit=0.05", "--concurrency=2")
    result = tasks.hold.enqueue(fails=True)
    wait(lambda: "its handler is stuck" in caplog.text)
    tasks.release.set()
    wait(lambda: "has ended after all" in caplog.text)
    assert reach(result, "RUNNING").errors == []


def test_a_stuck_task_that_returns_later_has_succeeded(project):
    project.set_policy(".*", "max-attempts=1")
    project.start_worker("default", "--time-limit=0.05", "--concurrency=2")
    result = reach(tasks.hold.enqueue(), "FAILED")
    tasks.release.set()
    assert reach(result, "SUCCESSFUL").return_value == "released" and project.await_letters()


def test_a_receiver_that_raises_changes_no_outcome(project):
    def receiver(**_):
        raise OSError("broken")

    for signal in task_started, task_finished:
        signal.connect(receiver)
        project.callback(signal.disconnect, receiver)
    project.start_worker("default")
    assert reach(tasks.flaky.enqueue(0), "SUCCESSFUL").return_value == 1


def test_stale_connections_are_closed_around_each_task(bare, monkeypatch):
    monkeypatch.setattr(db, "close_old_connections", lambda: tasks.calls.append("close"))
    bare.start_worker("default")
    tasks.flaky.enqueue(9)
    wait(lambda: tasks.calls == ["close", 1, "close"])


def test_an_outcome_written_just_before_the_letter_is_not_overruled(project, monkeypatch):
    """The reader sees RUNNING, and the task ends before it has looked for a dead letter."""
    project.set_policy(".*", "max-attempts=1")
    project.start_worker("default")
    result, find = reach(tasks.hold.enqueue(fails=True), "RUNNING"), Client.find

    def find_late(client, topic, id):
        if topic.endswith("-dead"):
            tasks.release.set()
            project.await_letters()
        return find(client, topic, id)

    monkeypatch.setattr(Client, "find", find_late)
    seen = tasks.hold.get_result(result.id)
    assert (seen.status, classes_of(seen)) == ("FAILED", [OSError])
    assert seen == tasks.hold.get_result(result.id)


def test_a_task_that_the_signal_of_a_stop_has_failed_is_ready_again(project):
    project.set_policy(".*", "max-attempts=1")
    result = tasks.convert.enqueue()
    worker = project.start_process("default")
    assert "goes back" in output_of(worker) and worker.returncode == 0
    result.refresh()
    assert (result.status, result.errors, project.channel()["postpone_count"]) == ("READY", [], 1)


@pytest.mark.parametrize("words", [["--stop-timeout=0"], ["--time-limit=1", "--concurrency=2"]])
def test_the_worker_keeps_to_a_failure_that_it_has_recorded(project, monkeypatch, words):
    """A stop or the time limit comes between the record and the answer, and must not run the task again."""
    jobs, is_recorded = [], threading.Event()

    def receiver(**_):
        is_recorded.set()
        wait(lambda: jobs[0].interrupted.is_set())

    task_finished.connect(receiver)
    project.callback(task_finished.disconnect, receiver)
    monkeypatch.setattr(_attempt, "message_of", lambda job, queue: jobs.append(job) or message_of(job, queue))
    monkeypatch.setattr("nsqmesh._time_limit._has_outlasted", lambda *_: is_recorded.is_set())
    result = tasks.raise_once.enqueue("Reject")
    project.start_worker("default", *words)
    assert is_recorded.wait(PATIENCE)
    if "--stop-timeout=0" in words:
        project.stop_worker()
    assert project.await_letters() == ["never"] and reach(result, "FAILED") and tasks.calls == [1]


@pytest.mark.parametrize("task", [tasks.move_abroad, tasks.move_abroad_async])
def test_a_task_inherits_no_language_zone_or_urls(project, task):
    project.start_worker("default")
    first, second = (reach(task.enqueue(), "SUCCESSFUL").return_value for _ in range(2))
    assert first == second


def test_a_failure_is_logged_after_its_record_and_the_connections(project, monkeypatch):
    """A handler of logging may be slow, or may need the database whose connection the task has broken."""
    seen = []
    monkeypatch.setattr(db, "close_old_connections", lambda: seen.append("close"))
    monkeypatch.setattr("nsqmesh._log.warning", lambda *_, **__: seen.append(project.signals[-1]))
    tasks.raise_once.enqueue("Reject")
    project.start_worker("default")
    project.await_letters()
    assert seen == ["close", "close", "finished FAILED"]


def test_a_failure_names_its_task_and_result(project, caplog):
    project.start_worker("default")
    result = reach(tasks.flaky.enqueue(1), "SUCCESSFUL")
    name = f"task 'shop.tasks.flaky' with the id {result.id}"
    assert f"({name}) failed in attempt 1" in caplog.text
    assert name in project.tool("channel", "info", f"{project.prefix}.default/django", "--traces")
