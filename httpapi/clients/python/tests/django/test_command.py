"""The worker's start and stop: its arguments, the policies and rights that it needs, and signals."""

import os
import pickle
import re
import select
import shlex
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
from api import PACKAGE, task_backends
from django.core.management import CommandError, call_command, execute_from_command_line
from django.db.transaction import atomic
from django.test import override_settings
from harness import LAST_RELEASE, PATIENCE, PROGRAM, start_node, wait
from project import Project, output_of, reach
from shop import tasks

from nsqmesh import Client, RequestError
from nsqmesh.django._handler import Handler
from nsqmesh.django._retries import Retries, marks


def follow_advice(project, text):
    commands = re.findall(r"^  nsqmesh (.*)", text, re.MULTILINE)
    assert commands
    for command in commands:
        project.tool(*shlex.split(command))


def test_the_advice_at_the_start_leads_to_a_silent_one(bare):
    bare.configure(results=True)
    bare.set_policy("-*", "replace=/id")
    warnings = bare.start_worker()
    assert "results never expire" in warnings and "memory" not in warnings
    assert warnings.count("retried forever") == 1 and f"{bare.prefix}.default, {bare.prefix}.mail" in warnings
    bare.stop_worker()
    follow_advice(bare, warnings)
    assert bare.start_worker() == ""


def test_the_default_dead_letters_need_no_advice(bare):
    warnings = bare.start_worker("default")
    assert "retried forever" in warnings and "drop" not in warnings and "dead-letter" not in warnings
    bare.stop_worker()
    bare.set_policy(".*", "max-attempts=3")
    assert bare.start_worker("default") == ""


def test_a_schedule_whose_id_is_the_task_gets_a_warning(project):
    project.tool("policy", "change", f"{project.prefix}.default", "unique=/task", "schedule=off @yearly")
    assert "set unique=/name" in project.start_worker("default")


@pytest.mark.parametrize(
    ("pattern", "settings", "words"),
    [
        (".mail", "dead-letter-topic=off", "mail, a task is dropped when its attempt 3 fails"),
        (".mail:django", "dead-letter-topic=off", "mail, a task is dropped when its attempt 3 fails"),
    ],
)
def test_the_policy_of_one_queue_is_checked_too(project, pattern, settings, words):
    project.set_policy(pattern, settings)
    project.set_policy(".default:other", "dead-letter-topic=off")
    warnings = project.start_worker()
    assert words in warnings and ".default" not in warnings
    assert "max-attempts" not in warnings
    project.stop_worker()
    follow_advice(project, warnings)
    assert project.start_worker() == ""


@pytest.mark.parametrize("pattern", ["*:django", "*.default"])
def test_the_advice_overrides_a_policy_that_others_share(tmp_path, pattern):
    with start_node(tmp_path) as node, Project(node, "t", tmp_path) as project:
        project.set_up()
        project.tool("policy", "change", pattern, "dead-letter-topic=off")
        warnings = project.start_worker("default")
        assert pattern not in warnings
        project.stop_worker()
        follow_advice(project, warnings)
        assert project.start_worker("default") == ""


def test_memory_by_choice_gets_no_warning(project):
    project.set_policy(".default", "durability=memory")
    assert project.start_worker("default") == ""


def test_results_work_before_the_first_letter_where_topics_are_created_by_hand(project):
    for suffix in ".default", "-results":
        project.tool("topic", "create", project.prefix + suffix)
    project.set_policy("*", "auto-create=false")
    result = reach(tasks.echo.enqueue(), "READY")
    project.start_worker("default")
    reach(result, "SUCCESSFUL")


def test_policies_that_cannot_be_read_stop_no_worker(bare, proxy):
    proxy.faults["/policy"] = lambda exchange: exchange.respond(503, b"")
    bare.configure(nodes=[proxy.address])
    assert "could not be checked" in bare.start_worker("default")


def test_a_subclass_of_the_command_may_do_without_checks(project, monkeypatch):
    monkeypatch.setattr(
        "nsqmesh.django.management.commands.nsqmesh_worker.Command.requires_system_checks", []
    )
    worker = project.enter_context(ThreadPoolExecutor()).submit(
        execute_from_command_line, ["-", "nsqmesh_worker"]
    )
    project.callback(task_backends["default"]._mesh.close)
    result = tasks.echo.enqueue()
    wait(lambda: worker.done() or result.refresh() or result.status == "SUCCESSFUL")
    assert not worker.done()


def test_the_checks_of_a_worker_and_a_child_leave_the_databases_alone(bare, monkeypatch):
    calls = []
    monkeypatch.setattr(
        "django.core.checks.run_checks", lambda **options: calls.append(options["databases"]) or []
    )
    monkeypatch.setattr("django.setup", lambda: None)
    pickle.loads(pickle.dumps(Handler(task_backends["default"], "default", None, has_checked=True)))
    with pytest.raises(CommandError, match="QUEUES has"):
        call_command("nsqmesh_worker", "unknown", skip_checks=False)
    assert calls == [[], []]


def test_the_policies_are_read_at_any_node(project, refusing):
    project.configure(results=True, nodes=[refusing, project.node.address])
    assert project.start_worker("default") == ""


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (["mial"], "QUEUES has default, mail, but not mial"),
        (["--backend=other"], "'other' doesn't exist"),
        (["--concurrency=0"], "concurrency must be"),
        (["--recycle-mb=500"], "recycle_mb needs processes"),
        (["--time-limit=-1"], "time_limit must be"),
    ],
)
def test_wrong_arguments(bare, words, error):
    with pytest.raises(CommandError, match=error):
        bare.start_worker(*words)


def test_another_backend_or_no_queue_is_refused(bare):
    bare.configure(queues=[])
    with pytest.raises(CommandError, match="name the queues"):
        bare.start_worker()
    other = {"BACKEND": f"{PACKAGE}.backends.dummy.DummyBackend"}
    with override_settings(TASKS={**bare.tasks, "other": other}), pytest.raises(CommandError, match="is not"):
        bare.start_worker("--backend=other")


@pytest.mark.parametrize(("words", "limit"), [([], 600), (["--time-limit=0"], None)])
def test_queues_start_together_with_a_time_limit(bare, monkeypatch, words, limit):
    both, limits, work = threading.Barrier(2, timeout=20), [], Client.work

    def work_together(*args, **options):
        both.wait()
        limits.append(options["time_limit"])
        return work(*args, **options)

    monkeypatch.setattr(Client, "work", work_together)
    bare.start_worker(*words)
    assert limits == [limit] * 2


def test_a_busy_queue_holds_up_no_other(project):
    project.start_worker()
    reach(tasks.hold.enqueue(), "RUNNING")
    reach(tasks.echo.using(queue_name="mail").enqueue(), "SUCCESSFUL")


def test_sigterm_lets_a_task_finish_even_while_another_queue_starts(project):
    result = tasks.slow.enqueue(1)
    worker = project.start_process()
    assert "began\n" in iter(worker.stdout.readline, "")
    worker.terminate()
    assert "Traceback" not in output_of(worker) and worker.returncode == 0
    assert tasks.slow.get_result(result.id).status == "SUCCESSFUL"


def test_a_stop_ends_the_process_during_a_long_async_task(project):
    tasks.slow_async.enqueue(600)
    worker = project.start_process("default", "--stop-timeout=0")
    assert "began\n" in iter(worker.stdout.readline, "")
    worker.terminate()
    assert "printed\n" in output_of(worker) and worker.returncode == 1


@pytest.mark.parametrize("verbosity", [1, 2])
def test_each_outcome_is_reported_on_request(project, verbosity):
    project.start_worker("default", f"-v{verbosity}")
    good = reach(tasks.flaky.enqueue(1), "SUCCESSFUL")
    tasks.calls.clear()
    bad = reach(tasks.raise_once.enqueue("Reject"), "FAILED")
    project.stop_worker()
    lines = re.findall(
        r"^After \d+\.\d+ s, task '(.*)' with the id (\w+) (.*)", project.output.getvalue(), re.M
    )
    assert lines == (verbosity - 1) * [
        ("shop.tasks.flaky", good.id, "has failed, and is READY for a retry."),
        ("shop.tasks.flaky", good.id, "is SUCCESSFUL."),
        ("shop.tasks.raise_once", bad.id, "has FAILED for good."),
    ]


def test_reload_outlasts_a_syntax_error(bare):
    (app := bare.folder / "fresh").mkdir()
    source = "from api import task\n@task\ndef touch(): open('ran', 'w')"
    (app / "tasks.py").write_text(source + "+")
    worker = bare.start_process("--reload", "default", INSTALLED_APPS=["fresh", "nsqmesh.django"])
    bare.callback(os.killpg, worker.pid, signal.SIGKILL)
    lines = iter(worker.stdout.readline, "")
    assert any("SyntaxError" in line for line in lines)
    bare.publish({"task": "fresh.tasks.touch"})
    # The reloader misses a change before its first look, so the file is saved until the worker reacts.
    for _ in range(PATIENCE // 3):
        (app / "draft").write_text(source)
        (app / "draft").replace(app / "tasks.py")  # Otherwise the worker could import an empty file.
        if select.select([worker.stdout], [], [], 3)[0]:
            break
    wait((bare.folder / "ran").exists)


@pytest.fixture
def old(tmp_path):
    """A project on a node of the last release, which keeps a topic in memory unless it has a policy."""
    with start_node(tmp_path, program=LAST_RELEASE) as node, Project(node, "old", tmp_path) as project:
        project.set_up()
        yield project


def test_the_last_release_runs_tasks_and_keeps_them_on_disk_as_advised(old):
    warnings = old.start_worker()
    assert warnings.count("in memory") == 1 and "in old.default, old.mail, tasks are kept" in warnings
    old.stop_worker()
    follow_advice(old, warnings)
    assert old.start_worker("default") == ""
    reach(tasks.flaky.enqueue(1), "SUCCESSFUL")
    assert "fsync" in old.tool("topic", "list", "old.default")


def test_the_last_release_has_no_default_dead_letters_and_no_long_delays(old, monkeypatch):
    old.configure()
    old.set_policy("*", "durability=disk")
    old.tool("policy", "unset", "old.*", "dead-letter-topic", "--yes")
    old.set_policy(".mail", "dead-letter-topic=off")  # There it is a topic's name.
    monkeypatch.setitem(marks, "shop.tasks.echo", Retries.of(None, 7200, None))
    warnings = old.start_worker()
    assert "in old.default, a task is dropped" in warnings and "allow an hour" in warnings
    assert "old.mail" not in warnings


def test_unique_makes_a_queue_of_the_last_release_durable(old):
    old.set_policy(".default", "unique=/task")
    assert old.start_worker("default") == ""


def test_results_need_a_node_that_can_find_jobs(bare, proxy):
    proxy.faults["/find"] = lambda exchange: exchange.respond(404, b'{"message":"NOT_FOUND"}')
    bare.configure(results=True, nodes=[proxy.address])
    with pytest.raises(CommandError, match="does not serve"):
        bare.start_worker()


GRANTS = {
    "all": ["--publish=t*", "--consume=t*"],
    "web": ["--publish=t.*"],
    "reader": ["--consume=t-results"],
    "letters": ["--consume=t-*"],
    "no-publish": ["--consume=t*"],
    "one-queue": ["--publish=t-results", "--consume=t-results", "--consume=t.default:django"],
}


@pytest.fixture
def guarded(tmp_path):
    """A project on a node with logins. `log_in` configures the token of a user in GRANTS."""

    def create(name, *grants):
        command = [PROGRAM, "user", "create", f"--file={tmp_path}/users", "--token", name, *grants]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()

    tokens = {name: create(name, *grants) for name, grants in GRANTS.items()}
    with start_node(tmp_path) as node, Project(node, "t", tmp_path) as project:
        project.set_up()
        project.set_policy(".*", "max-attempts=1 max-defer=1h")
        project.tool("channel", "create", "t.default/django")
    (tmp_path / "nsqmesh.addr").unlink()
    flags = [f"--auth-file={tmp_path}/users", "--auth-clients"]
    with start_node(tmp_path, *flags) as node, Project(node, "t", tmp_path) as project:
        project.log_in = lambda name, results=True: project.configure(token=tokens[name], results=results)
        yield project


def test_each_process_needs_only_its_own_grants(guarded):
    guarded.log_in("web", results=False)
    tasks.echo.enqueue()
    with atomic(), pytest.raises(RequestError, match="max-defer"):
        tasks.echo.using(run_after=timedelta(hours=2)).enqueue()
    guarded.log_in("web")
    with pytest.raises(RequestError, match="t-nsqmesh-results"):
        tasks.echo.enqueue()
    for name, missing in ("no-publish", "t-results"), ("one-queue", "t.mail"):
        guarded.log_in(name)
        with pytest.raises(CommandError, match=missing):
            guarded.start_worker()
    assert guarded.start_worker("default") == ""
    guarded.log_in("all")
    reach(tasks.echo.enqueue(), "SUCCESSFUL")
    guarded.log_in("web")
    with pytest.raises(RequestError, match="FORBIDDEN"):
        tasks.echo.get_result("a" * 32)


def test_a_crash_is_seen_with_the_right_to_the_dead_letters(guarded, caplog):
    guarded.log_in("all")
    result = tasks.crash.enqueue()
    output_of(guarded.start_process("default", "--msg-timeout=3"))
    guarded.log_in("letters")
    reach(result, "FAILED")
    guarded.log_in("reader")
    reach(result, "RUNNING")
    assert "lacks --consume=t-dead" in caplog.text
