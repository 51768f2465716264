"""Results and unique queues by the nodes' built-in rules, and tasks that are shared with `Tasks`."""

from concurrent.futures import CancelledError

import pytest
from api import default_task_backend as backend
from django.core.management import CommandError
from django.db import transaction
from harness import LAST_RELEASE, PATIENCE, start_node
from project import Project, classes_of, reach
from shop import tasks

from nsqmesh import Client, Tasks

UNIQUE = "nsqmesh-unique"


@pytest.fixture
def fresh(bare):
    """A project with results, and without policies."""
    bare.configure(queues=["default", UNIQUE], results=True)
    return bare


@pytest.mark.parametrize("wide_policy", ["max-attempts=3", "max-attempts=3 unique=/name"])
def test_results_need_no_policy(fresh, wide_policy):
    fresh.set_policy("*", wide_policy)
    result = tasks.echo.enqueue(1)
    assert fresh.start_worker("default") == ""
    assert reach(result, "SUCCESSFUL").return_value == [[1], {}]
    assert fresh.mesh.find(f"{fresh.prefix}-nsqmesh-results", f"{result.id}.ok")


def test_a_result_of_the_last_release_is_read(project):
    stored = {"id": "a" * 32 + ".ok", "task": "shop.tasks.echo", "queue": "default", "args": [], "kwargs": {}}
    stored |= {"status": "SUCCESSFUL", "return_value": 17, "enqueued_at": 1e9, "run_after": None}
    stored |= dict.fromkeys(["published_at", "started_at", "last_attempted_at", "finished_at"], 1e9)
    stored |= {"attempts": 2, "workers": ["a-1", "b-1"], "errors": [["builtins.OSError", "OSError\n"]]}
    project.mesh.publish(f"{project.prefix}-results", stored)
    result = tasks.echo.get_result("a" * 32)
    assert (result.return_value, result.attempts, classes_of(result)) == (17, 2, [OSError])


def test_no_result_is_lost_when_a_project_sets_its_own_policy(fresh, monkeypatch):
    monkeypatch.setattr("nsqmesh._tasks._results._CHOICE_TIME", 0)
    fresh.start_worker("default")
    before = reach(tasks.echo.enqueue(), "SUCCESSFUL")
    fresh.set_policy("-*", "replace=/id")
    after = reach(tasks.echo.enqueue(), "SUCCESSFUL")
    assert fresh.mesh.find(f"{fresh.prefix}-results", f"{after.id}.ok") and reach(before, "SUCCESSFUL")


def test_a_success_counts_although_its_worker_had_not_seen_the_new_policy(fresh, monkeypatch):
    monkeypatch.setattr("nsqmesh._tasks._results._CHOICE_TIME", 0)
    monkeypatch.setattr(Client, "_longest_publish", lambda _: 0)
    fresh.set_policy("-*", "replace=/id")
    ready = {"id": "a" * 32, "task": "shop.tasks.echo", "queue": "default", "args": [], "kwargs": {}}
    ready |= {"enqueued_at": 1e9}
    success = {"id": "a" * 32 + ".ok", "status": "SUCCESSFUL", "return_value": 17, "finished_at": 1e9}
    fresh.mesh.publish(f"{fresh.prefix}-results", ready)
    fresh.mesh.publish(f"{fresh.prefix}-nsqmesh-results", ready | success)
    assert reach(tasks.echo.get_result("a" * 32), "SUCCESSFUL").return_value == 17


def test_the_last_release_keeps_no_results_without_a_policy(tmp_path):
    with start_node(tmp_path, program=LAST_RELEASE) as node, Project(node, "older", tmp_path) as project:
        project.configure(results=True)
        with pytest.raises(CommandError, match=r"needs nsqmesh 1\.3"):
            project.start_worker()


def test_a_call_that_is_joined_at_its_commit_follows_the_other(fresh):
    flaky = tasks.flaky.using(queue_name=UNIQUE)
    wanted, unwanted = flaky.enqueue(0), flaky.enqueue(9)
    assert flaky.enqueue(failures=0).id == wanted.id
    with transaction.atomic():
        joined, cancelled = flaky.enqueue(0), flaky.enqueue(9)
    assert backend.cancel(cancelled.id) == "cancelled"
    assert [classes_of(reach(one, "FAILED")) for one in (unwanted, cancelled)] == [[CancelledError]] * 2
    fresh.start_worker(UNIQUE)
    reach(joined, "SUCCESSFUL")
    assert backend.get_result(joined.id).id == joined.id != wanted.id and tasks.calls == [1]


@pytest.mark.parametrize("has_own_topic", [False, True])
def test_plain_python_calls_a_task_of_django(fresh, has_own_topic):
    if has_own_topic:
        fresh.set_up()
    stub = Tasks(fresh.prefix, fresh.mesh, channel="django").task(name="shop.tasks.echo", result=True)(repr)
    fresh.start_worker("default")
    assert stub.result(stub.enqueue(17), timeout=PATIENCE) == [[17], {}]


def test_the_worker_gives_the_queue_of_plain_tasks_no_second_channel(fresh):
    fresh.tool("channel", "create", f"{fresh.prefix}.default/tasks")
    with pytest.raises(CommandError, match="each call would run twice"):
        fresh.start_worker()
