"""The names here are promised for good. A release may add to them, and must not change one."""

import argparse
import importlib.metadata
import inspect
import json
import subprocess
import sys

import pytest

import nsqmesh
from nsqmesh import Counts, Job, Postpone, Published, Reject, RequestError, Retry, Worker


def public(thing):
    return {name for name in dir(thing) if not name.startswith("_")} - set(dir(Exception))


def signature(function):
    parameters = inspect.signature(function).parameters.values()
    return str(inspect.Signature([parameter.replace(annotation=parameter.empty) for parameter in parameters]))


def test_exports():
    """The subpackage for Django appears only once another test has imported it."""
    names = {
        "AsyncClient",
        "Client",
        "Counts",
        "Job",
        "Postpone",
        "Published",
        "Reject",
        "RequestError",
        "Retry",
        "Worker",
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
    from nsqmesh.django import Backend, _topics
    from nsqmesh.django.management.commands.nsqmesh_worker import Command

    assert nsqmesh.django.__all__ == ["Backend", "retries"]
    assert signature(nsqmesh.django.retries) == "(*, max_attempts=None, delay=None, max_delay=None)"
    assert public(Backend) - public(Backend.__base__) == {"cancel"}
    options = {"nodes": "mq1", "token": "", "ca_file": None, "tls": None, "timeout": 5, "retry_for": 15}
    Backend("default", {"OPTIONS": options | {"prefix": "shop", "results": True, "on_commit": True}})

    topics = Backend("default", {})._topics
    assert (topics.of_queue("mail"), topics.results, topics.dead) == (
        "tasks.mail",
        "tasks-results",
        "tasks-dead",
    )
    assert _topics.CHANNEL == "django"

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


def test_the_message_of_a_task():
    pytest.importorskip("django.conf", reason="needs Django")
    from nsqmesh.django._message import message_of, record_of

    message = {"task": "shop.tasks.greet", "args": ["Ann"], "kwargs": {"loud": True}, "id": "a" * 32}
    assert json.loads(message_of(record_of(Job(message), "default"))) == message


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
from nsqmesh import AsyncClient, Client, Job, Worker
async def bill(job: Job) -> None: ...
async def main() -> None:
    worker: Worker = await AsyncClient().work("t", "c", bill)
    await worker.stop()
Client().work("t", "c", print).stop()
Client().publish("t", {}, delay="5")  # type: ignore[arg-type]
"""
    subprocess.run([sys.executable, "-m", "mypy", "--strict", "-c", program], cwd=tmp_path, check=True)
