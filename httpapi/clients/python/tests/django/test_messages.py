"""Messages of other publishers: ticks, newer releases, mistakes and attacks."""

import importlib.util
import sys
import time
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
from api import TaskResultDoesNotExist, default_task_backend
from django.test import override_settings
from harness import wait
from project import classes_of, reach
from shop import tasks

ID = "a" * 32


@pytest.fixture
def stranger(tmp_path, monkeypatch):
    """A module that is not imported, and a lazy one that any use would load. Both note if they run."""
    path = tmp_path / "stranger.py"
    path.write_text("from shop.tasks import *\nplain()\nclass Error(Exception): pass")
    monkeypatch.syspath_prepend(tmp_path)
    spec = importlib.util.spec_from_file_location("sleeper", path)
    spec.loader = importlib.util.LazyLoader(spec.loader)
    monkeypatch.setitem(sys.modules, "sleeper", importlib.util.module_from_spec(spec))
    spec.loader.exec_module(sys.modules["sleeper"])


def test_only_the_path_is_required(bare):
    bare.start_worker("default")
    for rest in {}, {"args": None, "kwargs": None, "id": 17, "later": "field", "run_after": "noon"}:
        bare.publish({"task": "shop.tasks.echo", **rest})
    wait(lambda: tasks.calls == [[(), {}]] * 2)


def test_an_id_that_may_be_used_again_skips_no_task(project):
    project.start_worker("default")
    for count in 1, 2:
        project.publish({"task": "shop.tasks.echo", "id": "cart-17"})
        wait(lambda count=count: len(tasks.calls) == count)


@pytest.mark.parametrize("use_tz", [True, False])
def test_a_tick_is_enqueued_at_its_time_and_stores_no_result(far_from_utc, project, use_tz):
    project.enter_context(override_settings(USE_TZ=use_tz))
    project.start_worker("default")
    for _ in range(2):
        project.publish({"task": "shop.tasks.note_context", "id": ID, "at": "2027-01-15T12:30:00+01:00"})
    wait(lambda: len(tasks.calls) == 2)
    expected = datetime(2027, 1, 15, 11, 30, tzinfo=UTC) if use_tz else datetime(2027, 1, 15, 8)
    assert tasks.calls[0].task_result.enqueued_at == expected
    assert project.mesh.find(f"{project.prefix}-results", ID) is None


def test_malformed_messages_are_rejected(project):
    echo = '{"task": "shop.tasks.echo", %s}'
    bodies = [
        b"\xff",
        "text",
        "[]",
        "null",
        "{}",
        '{"task": 7}',
        '{"at": "2027-01-15T00:00:00Z"}',
        "[" * 500_000,
    ]
    fields = ['"args": {}', '"args": "ab"', '"kwargs": []', '"args": [NaN]', '"args": [1e999]', '"at": 7']
    fields += ['"at": "soon"', '"at": "0001-01-01T00:00:00+14:00"', f'"args": {"[" * 5000}{"]" * 5000}']
    bodies += [echo % field for field in fields]
    project.start_worker("default")
    for body in bodies:
        project.publish(body)
    assert all("is no task" in error for error in project.await_letters(len(bodies)))
    assert tasks.calls == [] and project.signals == []


def test_no_message_imports_or_calls_anything_but_a_task(project, stranger, monkeypatch):
    monkeypatch.setattr("nsqmesh._tasks._attempt._DEPLOY_TIME", -60)
    names = ["plain", "lazy", "lazy.func", "computed", "echo.func", "echo.enqueue", "hidden", "Order"]
    paths = [f"shop.tasks.{name}" for name in names]
    paths += ["stranger.echo", "sleeper.echo", "django.tasks.Task", "shop", "", ".", "\ud800", "a." * 400_000]
    paths.append("a" * (1024 * 1024 - 100))  # It leaves no room for a record.
    project.start_worker("default")
    for number, path in enumerate(paths):
        project.publish(f'{{"task": "{path}", "id": "{number:032x}"}}'.encode(errors="backslashreplace"))
    assert all("no task is named" in error for error in project.await_letters(len(paths)))
    assert tasks.calls == [] and "stranger" not in sys.modules
    for number in range(len(paths)):
        with pytest.raises(TaskResultDoesNotExist):
            default_task_backend.get_result(f"{number:032x}")
    assert tasks.calls == []


def test_no_result_imports_anything(project, stranger):
    result = tasks.echo.enqueue()
    record = project.mesh.find(f"{project.prefix}-results", result.id).json()
    paths = ["stranger.Error", "sleeper.Error", "shop.tasks.lazy", "builtins.dict"]
    changes = {"errors": [[path, ""] for path in paths], "field of a later release": 1}
    project.mesh.publish(f"{project.prefix}-results", record | changes)
    assert classes_of(reach(result, "READY")) == [Exception] * len(paths) and tasks.calls == []


@pytest.mark.parametrize("changes", [{"status": "DONE"}, {"task": 7}, {"errors": [7]}, {"attempts": 10**12}])
def test_a_damaged_result_counts_as_missing_and_stops_no_task(project, changes):
    result = tasks.echo.enqueue()
    record = project.mesh.find(f"{project.prefix}-results", result.id).json()
    project.mesh.publish(f"{project.prefix}-results", record | changes)
    with pytest.raises(TaskResultDoesNotExist):
        result.refresh()
    project.start_worker("default")
    wait(lambda: "finished SUCCESSFUL" in project.signals)
    reach(result, "SUCCESSFUL")


def test_a_task_that_is_still_being_deployed_costs_no_attempt(project, monkeypatch, caplog):
    monkeypatch.setattr("nsqmesh._tasks._attempt._POSTPONEMENT", 0.05)
    project.start_worker("default")
    project.publish({"task": "shop.tasks.new", "args": [0]})
    wait(lambda: caplog.text.count("waits for a newer worker") > 3)
    monkeypatch.setattr(tasks, "new", tasks.flaky, raising=False)
    assert wait(lambda: tasks.calls) == [1]


@pytest.mark.parametrize(
    ("delay", "hours", "waits"), [(0, 23, True), (0, 25, False), (48, 71, True), (48, 73, False)]
)
def test_an_unknown_task_waits_for_a_day_after_it_is_due(bare, monkeypatch, caplog, delay, hours, waits):
    with monkeypatch.context() as patch:
        patch.setattr("nsqmesh._tasks._broker.delay_of", lambda _: 0)
        tasks.echo.using(run_after=timedelta(hours=delay) or None).enqueue()
    monkeypatch.delattr(tasks, "echo")
    later = SimpleNamespace(time=lambda: time.time() + hours * 3600, monotonic=time.monotonic)
    monkeypatch.setattr("nsqmesh._tasks._attempt.time", later)
    bare.start_worker("default")
    wait(lambda: "shop.tasks.echo" in caplog.text)
    assert ("waits for a newer worker" in caplog.text) == waits


def test_a_task_that_stays_unknown_says_so_in_its_result(project, monkeypatch):
    monkeypatch.setattr("nsqmesh._tasks._attempt._DEPLOY_TIME", -60)
    result = tasks.echo.enqueue()
    with monkeypatch.context() as old_worker:
        old_worker.delattr(tasks, "echo")
        project.start_worker("default")
        project.await_letters()
    assert classes_of(reach(result, "FAILED")) == [LookupError] * 3
