"""Tasks in child processes."""

import itertools
import os
import subprocess
import sys

import pytest
from api import IS_BACKPORT
from harness import PATIENCE, wait
from project import classes_of, output_of, reach
from shop import tasks

APPS = {"INSTALLED_APPS": ["shop", "extra", "nsqmesh.django"]}

EXTRA = """
import logging, os, sys, time
from api import task, task_finished
from ids import request_id
from nsqmesh.django import retries

@task
@retries(max_attempts=2)
def crash():
    os.abort()

@task
def crash_when_told():
    print("began\\n", end="", flush=True)
    while not os.path.exists("crash"):
        time.sleep(0.01)
    os.abort()

@task
def charge():
    request_id.set("r-17")
    logging.getLogger("extra").info("charged")
    open("charged", "w").close()

if "-c" in sys.orig_argv and os.path.exists("hang"):
    print("importing\\n", end="", flush=True)
    time.sleep(600)

def finished(task_result, **_):
    print(f"finished {task_result.status} {type(sys.exception()).__name__}\\n", end="", flush=True)
    if task_result.args == ["then crash"]:
        os._exit(1)

task_finished.connect(finished)
"""

IDS = """
import contextvars, logging

request_id = contextvars.ContextVar("request_id", default="-")

class AddId(logging.Filter):
    def filter(self, record):
        record.request_id = request_id.get()
        return True
"""


@pytest.fixture
def start(project):
    """Starts a worker with one child, a receiver that prints, and a task that crashes."""
    (project.folder / "extra").mkdir()
    (project.folder / "extra/tasks.py").write_text(EXTRA)
    (project.folder / "ids.py").write_text(IDS)
    return lambda *words, **settings: project.start_process(
        "default", "--processes=1", *words, **APPS, **settings
    )


def stop(worker):
    """Return the output of a worker that has stopped cleanly."""
    worker.terminate()
    output = output_of(worker)
    assert worker.returncode == 0, output
    return output


def test_a_child_writes_results_and_sends_signals(project, start):
    worker = start("-v2", "--recycle-jobs=2")
    assert "Running the tasks of" in (line := worker.stdout.readline()) and " in 1 process." in line
    assert reach(tasks.echo_async.enqueue("x"), "SUCCESSFUL").return_value == "x"
    rejected = reach(tasks.produce.enqueue("object"), "FAILED")
    project.await_letters()
    assert classes_of(rejected) == [TypeError] and str(worker.pid) not in rejected.worker_ids[0]
    output = stop(worker)
    counts = map(
        output.count, ("finished SUCCESSFUL", "finished FAILED", "is SUCCESSFUL", "failed in attempt")
    )
    assert list(counts) == [1] * 4


def test_a_task_logs_once_with_its_id_although_its_child_applies_logging_again(project, start):
    logging = {
        "version": 1,
        "filters": {"id": {"()": "ids.AddId"}},
        "formatters": {"own": {"format": "%(request_id)s %(message)s by %(funcName)s"}},
        "handlers": {"out": {"class": "logging.StreamHandler", "formatter": "own", "filters": ["id"]}},
        "loggers": {"extra": {"handlers": ["out"], "level": "INFO"}},
    }
    project.publish({"task": "extra.tasks.charge"})
    worker = start(LOGGING=logging)
    wait((project.folder / "charged").exists)
    assert [line for line in stop(worker).splitlines() if "charged" in line] == ["r-17 charged by charge"]


def test_the_parent_records_a_crash_by_the_retries_of_its_task(project, start):
    worker = start()
    project.publish({"task": "extra.tasks.crash", "id": "a" * 32})
    assert "SIGABRT" in project.await_letters()[0]
    record = project.mesh.find(f"{project.prefix}-results", "a" * 32).json()
    assert (record["status"], record["attempts"]) == ("FAILED", 2)
    assert all(
        kind == "builtins.ChildProcessError" and "in crash" in trace for kind, trace in record["errors"]
    )
    assert len(record["errors"]) == 2 and stop(worker).count("finished FAILED ChildProcessError") == 1


def test_a_last_crash_is_announced_although_results_are_out_of_reach(project, start, proxy):
    project.set_policy(".*", "max-attempts=1")
    project.configure(results=True, nodes=[proxy.address])
    project.publish({"task": "extra.tasks.crash_when_told", "id": "a" * 32})
    worker = start()
    assert "began\n" in iter(worker.stdout.readline, "")
    proxy.faults["/find"] = lambda exchange: exchange.respond(429, b'{"message": "LIMIT_REACHED"}')
    (project.folder / "crash").touch()
    project.await_letters()
    assert "finished FAILED" in stop(worker)


def test_a_child_finds_a_working_node_before_its_first_task(project, start, refusing):
    project.configure(results=True, nodes=[refusing, project.node.address])
    worker = start()
    before_start = itertools.takewhile(lambda line: "Running" not in line, iter(worker.stdout.readline, ""))
    output = "".join(before_start)
    worker.terminate()
    assert (output + worker.stdout.read()).count("failed over") == 2  # in the parent, and in the child


def test_a_stop_does_not_wait_for_an_import(project, start):
    (project.folder / "hang").touch()
    worker = start()
    assert "importing\n" in iter(worker.stdout.readline, "")
    stop(worker)


def test_a_task_that_has_succeeded_before_its_process_dies_is_finished(project, start):
    result = tasks.echo.enqueue("then crash")
    assert "finished SUCCESSFUL NoneType\n" in iter(start().stdout.readline, "")
    project.await_count("finish")
    assert reach(result, "SUCCESSFUL").errors == [] and not project.channel().get("requeue_count")


def test_a_task_that_swallows_its_interruption_has_failed(project, start):
    project.set_policy(".*", "max-attempts=1")
    result = tasks.swallow.enqueue()
    worker = start("--time-limit=2")
    project.await_letters()
    assert (
        classes_of(reach(result, "FAILED")) == [TimeoutError] and "time limit" in result.errors[0].traceback
    )
    assert stop(worker).count("finished") == 1


def test_a_task_that_a_stop_ends_keeps_its_attempt(project, start):
    project.set_policy(".*", "max-attempts=1")
    result = tasks.slow.enqueue(600)
    worker = start("--stop-timeout=0")
    assert "began\n" in iter(worker.stdout.readline, "")
    worker.terminate()
    assert "finished" not in output_of(worker)
    assert (reach(result, "READY").errors, project.channel()["postpone_count"]) == ([], 1)


def test_a_child_knows_the_tasks_that_only_views_import(project, start):
    (project.folder / "urls.py").write_text("import emails\nurlpatterns = []")
    (project.folder / "emails.py").write_text("from api import task\n@task\ndef welcome(): open('ran', 'w')")
    project.publish({"task": "emails.welcome"})
    start(ROOT_URLCONF="urls")
    wait((project.folder / "ran").exists)


@pytest.mark.parametrize(
    "stand_in", ["None", "types.SimpleNamespace(__version__='0.11.0', __spec__=os.__spec__)"]
)
def test_without_django_6_an_old_backport_is_refused(stand_in):
    program = f"""
import django, os, sys, types
sys.modules.update({{"django.tasks": None, "django_tasks": {stand_in}}})
import nsqmesh.django"""
    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=PATIENCE)
    assert ran.stderr.endswith("or Django 5.2 with django-tasks 0.12 or later" + os.linesep)


@pytest.mark.skipif(IS_BACKPORT, reason="needs Django 6")
def test_the_worker_names_a_receiver_of_the_backport(project, monkeypatch):
    from django.dispatch import Signal

    backport = type(sys)("django_tasks.signals")
    backport.task_finished = Signal()
    backport.task_finished.connect(send_receipt)
    monkeypatch.setitem(sys.modules, backport.__name__, backport)
    assert "test_children.send_receipt is never called" in project.start_worker("default")


def send_receipt(**_):
    pass
