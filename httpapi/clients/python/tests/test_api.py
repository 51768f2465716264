"""The names here are promised for good. A release may add to them, and must not change one."""

import argparse
import importlib.metadata
import inspect
import subprocess
import sys

import pytest

import nsqmesh
from nsqmesh import Counts, Job, Postpone, Published, Reject, RequestError, Retry, Worker
from nsqmesh._tasks._message import message_of, name_of


def public(thing):
    return {name for name in dir(thing) if not name.startswith("_")} - set(dir(Exception))


def signature(function):
    parameters = inspect.signature(function).parameters.values()
    return str(inspect.Signature([parameter.replace(annotation=parameter.empty) for parameter in parameters]))


def test_exports():
    """The subpackage for Django appears only once another test has imported it."""
    names = {
        "AsyncClient",
        "Call",
        "Client",
        "Counts",
        "Job",
        "Postpone",
        "Published",
        "Reject",
        "RequestError",
        "Retry",
        "Task",
        "TaskFailed",
        "Tasks",
        "Worker",
        "current_call",
    }
    assert public(nsqmesh) - {"django"} == set(nsqmesh.__all__) == names


@pytest.mark.parametrize("kind", [nsqmesh.Client, nsqmesh.AsyncClient])
def test_methods_of_clients(kind):
    client = kind()
    assert signature(kind) == "(nodes=None, *, token=None, ca_file=None, tls=None, timeout=5, retry_for=15)"
    assert {name: signature(getattr(client, name)) for name in public(client)} == {
        "publish": "(topic, body, *, delay=None)",
        "publish_many": "(topic, bodies)",
        "cancel": "(topic, id, *, field=None, interrupt=False)",
        "find": "(topic, id)",
        "counts": "(topic, channel=None)",
        "count_letters": "(topic, channel=None)",
        "jobs": "(topic, channel=None, *, state='waiting', limit=100)",
        "pause": "(topic, channel)",
        "resume": "(topic, channel)",
        "drop_waiting": "(topic, channel=None)",
        "send_back": "(dead_letter_topic, channel=None)",
        "change_policy": "(pattern, settings)",
        "work": "(topic, channel, handler, *, concurrency=1, msg_timeout=60, stop_timeout=25, name=None, "
        "time_limit=None, processes=None, recycle_jobs=None, recycle_mb=None)",
        "run": "()",
        "close": "()",
    }


def test_members_of_other_classes():
    assert public(Job(body="x", attempts=2)) == {
        "body",
        "text",
        "json",
        "id",
        "attempts",
        "timestamp",
        "interrupted",
        "lost",
        "error",
        "last_attempt",
    }
    assert public(Worker) == {"stop"}
    assert public(Published()) == {"resent", "duplicates"}
    assert public(Counts(waiting=3)) == {"waiting", "delayed", "running", "paused"}
    assert public(RequestError("")) == {"code", "status", "unconfirmed"}
    assert public(Retry(reason="", delay=1)) == {"reason", "delay"}
    assert public(Reject(reason="")) == {"reason"}
    assert public(Postpone(delay=1)) == {"delay"}


def test_names_for_django():
    pytest.importorskip("django.conf", reason="needs Django")
    from nsqmesh.django import Backend
    from nsqmesh.django.management.commands.nsqmesh_worker import Command

    assert nsqmesh.django.__all__ == ["Backend", "retries"]
    assert signature(nsqmesh.django.retries) == "(*, max_attempts=None, delay=None, max_delay=None)"
    assert public(Backend) - public(Backend.__base__) == {"cancel"}
    options = {"nodes": "mq1", "token": "", "ca_file": None, "tls": None, "timeout": 5, "retry_for": 15}
    Backend("default", {"OPTIONS": options | {"prefix": "shop", "results": True, "on_commit": True}})

    topics = Backend("default", {})._broker.topics
    assert (topics.of_queue("mail"), topics.channel) == ("tasks.mail", "django")
    assert (topics.results, topics.own_results) == ("tasks-nsqmesh-results", "tasks-results")

    parser = argparse.ArgumentParser(add_help=False)
    Command().add_arguments(parser)
    assert vars(parser.parse_args([])) == {
        "queues": [],
        "backend": "default",
        "reload": False,
        "concurrency": 1,
        "processes": None,
        "recycle_jobs": None,
        "recycle_mb": None,
        "time_limit": 600,
        "msg_timeout": 60,
        "stop_timeout": 25,
    }


def test_names_for_tasks():
    tasks = nsqmesh.Tasks("shop")
    task = tasks.task(name="show")(repr)
    assert signature(nsqmesh.Tasks) == "(prefix, mesh=None, *, hooks=(), channel='tasks')"
    assert {name: signature(getattr(tasks, name)) for name in public(tasks)} == {
        "task": "(function=None, /, *, name=None, queue='default', max_attempts=None, retry_delay=None, "
        "max_retry_delay=None, time_limit=None, result=False)",
        "enqueue_many": "(task, calls, /)",
        "aenqueue_many": "(task, calls, /)",
        "work": "(*queues, concurrency=1, processes=None, recycle_jobs=None, recycle_mb=None, "
        "msg_timeout=60, stop_timeout=25)",
        "capture": "()",
        "perform": "(call, *, attempt=1)",
        "aperform": "(call, *, attempt=1)",
    }
    assert {name: signature(getattr(task, name)) for name in public(task) - {"name"}} == {
        "using": "(*, delay)",
        "enqueue": "(*args, **kwargs)",
        "aenqueue": "(*args, **kwargs)",
        "result": "(id, *, timeout)",
        "aresult": "(id, *, timeout)",
        "cancel": "(id)",
        "acancel": "(id)",
    }
    with tasks.capture() as calls:
        task.enqueue(17)
    assert set(dir(calls[0])) >= {"args"}  # An exception has that name too.
    assert public(calls[0]) == {"task", "queue", "id", "kwargs", "headers", "attempt", "job"}


def test_the_message_of_a_task():
    message = {"task": "shop.tasks.greet", "args": ["Ann"], "kwargs": {"loud": True}, "id": "a" * 32}
    extras = {"name": "ann", "result": True, "run_after": 1800000000.5, "headers": {"request": "r7"}}
    for body in message, message | extras:
        assert message_of(Job(body), "default").encode() == Job(body).body


def test_the_names_of_unique_calls_are_those_of_nodejs():
    odd = [1.0, 0.1, -0.0, 1e21, None, True, "é\n\ud800", {"b": 1, "10": [], "9": {}, "\uffff": 0, "😀": 0}]
    assert name_of("scan", [17], {}) == "e33edd9b5da3ea6cbdc0d405383508f2"
    assert name_of("a.b", odd, {}) == "87ce6115f2dbb39930d072266c640928"


def test_a_job_for_a_test_needs_no_node():
    job = Job({"total": 17}, attempts=3)
    assert (job.json(), job.text, job.attempts, job.interrupted.is_set()) == (
        {"total": 17},
        '{"total":17}',
        3,
        False,
    )


def test_the_installed_package_has_a_licence_and_no_dependencies():
    assert "LICENSE" in [file.name for file in importlib.metadata.files("nsqmesh")]
    assert not importlib.metadata.requires("nsqmesh")


def test_the_package_imports_no_django():
    program = "import nsqmesh, sys; assert not [name for name in sys.modules if 'django' in name]"
    subprocess.run([sys.executable, "-c", program], check=True)


def test_users_get_types(tmp_path):
    pytest.importorskip("mypy")
    program = """
from nsqmesh import AsyncClient, Client, Job, Tasks, Worker
async def bill(job: Job) -> None: ...
async def main() -> None:
    worker: Worker = await AsyncClient().work("t", "c", bill)
    await worker.stop()
Client().work("t", "c", print).stop()
Client().publish("t", {}, delay="5")  # type: ignore[arg-type]

tasks = Tasks("shop")
@tasks.task
def mail(user: int, subject: str = "", *, copy: bool = False) -> None: ...
@tasks.task(result=True)
async def total(user: int) -> float: return 1
async def enqueue() -> float:
    id: str = mail.using(delay=5).enqueue(1, copy=True)
    tasks.enqueue_many(mail, [(1, "hi")])
    mail.enqueue("1")  # type: ignore[arg-type]
    mail.using(delay=5).enqueue(1, cpy=True)  # type: ignore[call-arg]
    tasks.enqueue_many(total, [("1",)])  # type: ignore[arg-type]
    total.result(id, timeout=1).upper()  # type: ignore[attr-defined]
    return await total.aresult(await total.aenqueue(1), timeout=1)
"""
    subprocess.run([sys.executable, "-m", "mypy", "--strict", "-c", program], cwd=tmp_path, check=True)
