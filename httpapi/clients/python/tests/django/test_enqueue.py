import asyncio
import threading
from datetime import UTC, datetime, timedelta
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest
from api import (
    InvalidTask,
    Task,
    TaskResultDoesNotExist,
    TaskResultMismatch,
    default_task_backend,
    task_backends,
)
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.test import override_settings
from django.utils import timezone
from harness import PATIENCE, wait
from project import reach
from shop import tasks

from nsqmesh import RequestError


def test_the_backend_claims_no_priorities(bare):
    assert default_task_backend.supports_defer and default_task_backend.supports_async_task
    with pytest.raises(InvalidTask, match="priority"):
        tasks.echo.using(priority=1)


def test_a_task_needs_no_policy_and_waits_for_the_first_worker(bare):
    result = tasks.echo.enqueue((1, 2), word=b"w")
    assert (result.status, result.args, result.kwargs) == ("READY", [[1, 2]], {"word": "w"})
    bare.start_worker()
    wait(lambda: len(bare.signals) == 3)
    assert tasks.calls == [[([1, 2],), {"word": "w"}]]
    assert bare.signals == ["enqueued READY", "started RUNNING", "finished SUCCESSFUL"]
    assert not default_task_backend.supports_get_result
    with pytest.raises(NotImplementedError, match="results"):
        result.refresh()


def test_the_message_is_the_documented_one(bare):
    jobs = []
    result = tasks.echo.using(queue_name="mail").enqueue(1, a=2)
    bare.mesh.work(f"{bare.prefix}.mail", "c", jobs.append)
    expected = {"task": "shop.tasks.echo", "args": [1], "kwargs": {"a": 2}, "id": result.id}
    assert wait(lambda: jobs)[0].json() == expected


def test_async_callers_and_tasks(project):
    async def call():
        result = await tasks.echo_async.aenqueue("word")
        while not result.is_finished:
            await result.arefresh()
        return await tasks.echo_async.aget_result(result.id)

    project.start_worker()
    assert asyncio.run(asyncio.wait_for(call(), 50)).return_value == "word"


@pytest.mark.parametrize("argument", [datetime.now(UTC), float("nan"), b"\xff"])
def test_arguments_that_are_not_json_publish_nothing(project, argument):
    with pytest.raises((TypeError, ValueError)):
        tasks.echo.enqueue(argument)
    assert project.prefix.encode() not in project.node.request("GET", "/stats")[1]


def test_a_task_that_no_worker_could_find_is_refused(bare):
    with pytest.raises(InvalidTask, match="outermost"):
        tasks.hidden()


def test_a_queue_must_fit_into_a_topic(bare):
    bare.configure(queues=[])
    assert isinstance(tasks.echo.using(queue_name="any"), Task)
    for queue in "a b", "a#ephemeral", "a" * 64:
        with pytest.raises(InvalidTask, match="at most 64"):
            tasks.echo.using(queue_name=queue)


@pytest.mark.parametrize(
    "options", [{"result": True}, {"results": "false"}, {"prefix": ""}, {"prefix": "a*"}, {"nodes": 7}]
)
def test_a_wrong_option_is_named_with_its_setting(bare, options):
    bare.configure(**options)
    with pytest.raises(ImproperlyConfigured, match=r"TASKS\['default'\]\['OPTIONS'\]"):
        task_backends["default"]


def test_the_backends_of_all_threads_share_their_connections(bare):
    backends = [task_backends["default"]]
    thread = threading.Thread(target=lambda: backends.append(task_backends["default"]))
    thread.start()
    thread.join()
    assert backends[0] is not backends[1] and backends[0]._mesh is backends[1]._mesh


@pytest.mark.parametrize(
    ("use_tz", "kind"),
    [(True, "aware"), (True, "timedelta"), (False, "naive"), (False, "aware"), (False, "timedelta")],
)
def test_run_after_is_kept_in_any_time_zone(far_from_utc, project, use_tz, kind):
    project.enter_context(override_settings(USE_TZ=use_tz))
    project.start_worker("default")
    before, delay = timezone.now(), timedelta(seconds=0.5)
    due = before + delay
    run_after = {"naive": due, "aware": due.astimezone(ZoneInfo("Asia/Tokyo")), "timedelta": delay}[kind]
    result = tasks.note_context.using(run_after=run_after).enqueue()
    enqueued_at = result.enqueued_at
    assert reach(result, "SUCCESSFUL").return_value >= due.timestamp()
    assert before <= enqueued_at == result.enqueued_at <= result.started_at <= result.finished_at
    assert result.finished_at <= timezone.now()
    assert due <= tasks.calls[0].task_result.task.run_after == result.task.run_after <= result.started_at


def test_a_run_after_in_the_past_runs_now(project):
    project.start_worker("default")
    reach(tasks.echo.using(run_after=datetime(2001, 1, 1, tzinfo=UTC)).enqueue(), "SUCCESSFUL")


def test_a_run_after_may_be_a_year_ahead(bare):
    tasks.echo.using(run_after=timedelta(days=366)).enqueue()
    with pytest.raises(RequestError, match="INVALID_DEFER") as refusal:
        tasks.echo.using(run_after=timedelta(days=367)).enqueue()
    assert not hasattr(refusal.value, "__notes__")


def test_a_run_after_beyond_the_limit_names_the_command(bare):
    bare.set_policy(".*", "max-defer=1d")
    later = tasks.echo.using(run_after=timezone.now() + timedelta(days=2))
    with pytest.raises(RequestError, match=r"higher limit.*policy change 'p\d+x\.\*' max-defer="):
        later.enqueue()
    assert bare.signals == []
    bare.set_policy(".*", "max-defer=30d")
    later.enqueue()


def schedule(project, id):
    project.tool("policy", "change", f"{project.prefix}.default", id, "schedule=off @yearly")


def test_a_call_that_the_id_of_a_schedule_leaves_out_is_refused(project):
    schedule(project, "unique=/task")
    project.set_policy("-results", "max-depth=2")
    tasks.echo.enqueue("north")
    for _ in range(2):
        with pytest.raises(RequestError, match="set unique=/name") as refusal:
            tasks.echo.enqueue("south")
    assert project.signals == ["enqueued READY"] and not refusal.value.unconfirmed


def test_a_call_that_has_met_its_own_first_try_may_still_run(bare, proxy):
    def leave_out(exchange):
        exchange.send_response(200)
        for name, value in ("Content-Length", 2), ("X-Nsqmesh-Duplicates", 1):
            exchange.send_header(name, value)
        exchange.end_headers()
        exchange.wfile.write(b"OK")

    def lose_response(exchange):
        proxy.faults["/pub"] = leave_out
        exchange.lose_response()

    schedule(bare, "unique=/task")
    proxy.faults["/pub"] = lose_response
    bare.configure(nodes=[proxy.address], retry_for=PATIENCE)
    with pytest.raises(RequestError, match="left out") as refusal:
        tasks.echo.enqueue()
    assert refusal.value.unconfirmed


@pytest.mark.parametrize(("id", "is_scheduled"), [("unique=/task", False), ("unique=/args/0", True)])
def test_calls_that_are_joined_on_purpose_raise_nothing(bare, id, is_scheduled):
    schedule(bare, id) if is_scheduled else bare.set_policy(".default", id)
    tasks.echo.enqueue("north"), tasks.echo.enqueue("north")
    assert bare.mesh.counts(f"{bare.prefix}.default").waiting == 1


def test_a_refused_task_leaves_no_result(project):
    project.set_policy(".default", "max-depth=1")
    project.set_policy("-results", "max-depth=2")
    tasks.echo.enqueue()
    for _ in range(2):
        with pytest.raises(RequestError, match=f"{project.prefix}.default"):
            tasks.echo.enqueue()
    tasks.echo.using(queue_name="mail").enqueue()


def test_a_task_that_may_have_been_published_keeps_its_result(project, proxy):
    def lose_the_task(exchange):
        if exchange.query["topic"].endswith("-results"):
            proxy.faults["/pub"] = lose_the_task
            exchange.pass_on()
        else:
            proxy.faults["/pub"] = lambda exchange: exchange.respond(429, b'{"message": "QUEUE_FULL"}')
            exchange.lose_response()

    proxy.faults["/pub"] = lose_the_task
    project.configure(results=True, nodes=[proxy.address], retry_for=PATIENCE)
    with pytest.raises(RequestError, match=r"QUEUE_FULL.*may have taken effect"):
        tasks.echo.enqueue()
    assert proxy.requests("/cancel") == []


def test_a_refused_result_publishes_no_task(project):
    project.set_policy("-results", "max-depth=1")
    tasks.echo.enqueue()
    project.configure(results=True, retry_for=0)
    with pytest.raises(RequestError, match="FULL"):
        tasks.echo.using(queue_name="mail").enqueue()
    assert f"{project.prefix}.mail".encode() not in project.node.request("GET", "/stats")[1]


def test_unknown_and_foreign_results(project):
    result = tasks.echo.using(queue_name="mail").enqueue()
    for unknown in "f" * 32, "", None, 7, result.id + ".ok", "x" * 10_000:
        with pytest.raises(TaskResultDoesNotExist):
            default_task_backend.get_result(unknown)
    with pytest.raises(TaskResultMismatch):
        tasks.flaky.get_result(result.id)
    assert default_task_backend.get_result(result.id) == result
    project.configure(queues=["default"], results=True)
    with pytest.raises(TaskResultDoesNotExist):
        tasks.echo.get_result(result.id)


def test_a_result_is_gone_with_the_queue_that_its_task_has_declared(project):
    result = tasks.echo.enqueue()
    project.configure(queues=["mail"], results=True)
    with pytest.raises(TaskResultDoesNotExist):
        default_task_backend.get_result(result.id)


def test_a_mesh_that_cannot_tell_is_not_a_missing_result(project, refusing):
    project.configure(results=True, nodes=refusing, retry_for=0)
    with pytest.raises(RequestError):
        tasks.echo.get_result("f" * 32)


def test_a_result_is_found_by_the_id_that_a_uuid_column_gives_back(project):
    result = tasks.echo.enqueue()
    for id in UUID(result.id), str(UUID(result.id)), str(UUID(result.id)).upper():
        assert tasks.echo.get_result(id).id == result.id


def test_a_check_warns_if_the_app_is_not_installed(bare):
    assert checks.run_checks() == []
    with override_settings(INSTALLED_APPS=["shop"]):
        (finding,) = checks.run_checks()
    assert (finding.level, finding.id) == (
        checks.WARNING,
        "nsqmesh.W001",
    ) and "INSTALLED_APPS" in finding.hint
