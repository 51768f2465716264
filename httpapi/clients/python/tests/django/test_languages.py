"""Django, plain Python, Node.js and schedules run each other's calls, and read each other's results."""

import asyncio
import json
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import product
from pathlib import Path

import pytest
from api import default_task_backend as backend
from harness import PATIENCE, running, wait
from shop import tasks

from nsqmesh import Reject, TaskFailed, Tasks

pytestmark = pytest.mark.skipif(not shutil.which("node"), reason="needs Node.js")

# Each program runs the queue of its name, and no program runs this one.
UNIQUE = "nsqmesh-unique"

VALUE = {"text": 'é\n"\U0001f600', "numbers": [0, -17, 0.1, 2**53], "others": [None, True, {}]}


class Django:
    name = "django"

    def __init__(self, project):
        project.start_worker(self.name)

    def enqueue(self, queue, task, *args, **kwargs):
        return getattr(tasks, task).using(queue_name=queue).enqueue(*args, **kwargs).id

    def result(self, queue, task, id):
        wait(lambda: backend.get_result(id).is_finished)
        result = backend.get_result(id)
        return "TaskFailed" if result.status == "FAILED" else result.return_value

    def cancel(self, queue, task, id):
        return backend.cancel(id)

    def has_ticked(self):
        return [("tick",), {"by": "schedule"}] in tasks.calls

    def echo_of(self, args, kwargs):
        return [args, kwargs]


class Python:
    name = "python"

    def __init__(self, project):
        self._project, self._calls = project, []
        started, stopping = threading.Event(), threading.Event()

        async def work():
            async with self._declare(self.name)["tasks"].work():
                started.set()
                await asyncio.to_thread(stopping.wait)

        worker = project.enter_context(ThreadPoolExecutor()).submit(asyncio.run, work())
        project.callback(stopping.set)
        wait(lambda: started.is_set() or (worker.done() and worker.result()))

    def _declare(self, queue):
        def echo(*args, **kwargs):
            self._calls.append([args, kwargs])
            return self.echo_of(list(args), kwargs)

        def produce(kind):
            raise Reject("not in Python")

        own = Tasks(self._project.prefix, self._project.mesh, channel="django")
        return {"tasks": own} | {
            one.__name__: own.task(name=f"shop.tasks.{one.__name__}", queue=queue, result=True)(one)
            for one in (echo, produce)
        }

    def enqueue(self, queue, task, *args, **kwargs):
        return self._declare(queue)[task].enqueue(*args, **kwargs)

    def result(self, queue, task, id):
        try:
            return self._declare(queue)[task].result(id, timeout=PATIENCE)
        except TaskFailed:
            return "TaskFailed"

    def cancel(self, queue, task, id):
        return self._declare(queue)[task].cancel(id)

    def has_ticked(self):
        return [("tick",), {"by": "schedule"}] in self._calls

    def echo_of(self, args, kwargs):
        return ["python", args, kwargs]


class NodeJS:
    name = "nodejs"

    def __init__(self, project):
        command = ["node", Path(__file__).with_name("nodejs_tasks.js"), project.node.address, project.prefix]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "encoding": "utf-8"}
        self._process = project.enter_context(running(*command, **pipes))

    def _ask(self, *words):
        print(json.dumps(words), file=self._process.stdin, flush=True)
        return json.loads(self._process.stdout.readline())

    def enqueue(self, queue, task, *args):
        return self._ask(queue, task, "enqueue", *args)

    def result(self, queue, task, id):
        return self._ask(queue, task, "result", id, {"timeoutMs": 1000 * PATIENCE})

    def cancel(self, queue, task, id):
        return self._ask(queue, task, "cancel", id)

    def has_ticked(self):
        return ["tick", {"by": "schedule"}] in self._ask("", "", "listCalls")

    def echo_of(self, args, kwargs):
        return ["nodejs", *args, *([kwargs] if kwargs else [])]


def start_all(project):
    kinds = Django, Python, NodeJS
    project.configure(queues=["default", UNIQUE, *(kind.name for kind in kinds)], results=True)
    return [kind(project) for kind in kinds]


@pytest.mark.parametrize("results", ["-nsqmesh-results", "-results"])
def test_each_runs_the_calls_of_all_and_reads_the_results_of_all(bare, results):
    if results == "-results":
        bare.set_policy("-*", "replace=/id")
    programs = start_all(bare)
    for caller, runner in product(programs, programs):
        kwargs = {} if isinstance(caller, NodeJS) else {"by": caller.name}
        good = caller.enqueue(runner.name, "echo", VALUE, **kwargs)
        bad = caller.enqueue(runner.name, "produce", "object")
        for reader in programs:
            outcomes = reader.result(runner.name, "echo", good), reader.result(runner.name, "produce", bad)
            expected = runner.echo_of([VALUE], kwargs), "TaskFailed"
            assert outcomes == expected, f"{caller.name} called {runner.name}, and {reader.name} read"
        assert bare.mesh.find(bare.prefix + results, f"{good}.ok")


def test_each_joins_and_cancels_the_unique_calls_of_all(bare):
    programs = start_all(bare)
    for caller, canceller in product(programs, programs):
        id = caller.enqueue(UNIQUE, "echo", VALUE)
        assert [one.enqueue(UNIQUE, "echo", dict(reversed(VALUE.items()))) for one in programs] == [id] * 3
        assert canceller.cancel(UNIQUE, "echo", id) == "cancelled"
        assert [one.result(UNIQUE, "echo", id) for one in programs] == ["TaskFailed"] * 3


def test_each_runs_the_calls_of_a_schedule(bare):
    programs = start_all(bare)
    entry = {"task": "shop.tasks.echo", "args": ["tick"], "kwargs": {"by": "schedule"}}
    for program in programs:
        topic = f"{bare.prefix}.{program.name}"
        bare.mesh.change_policy(topic, {"schedule": f"@every 1s {json.dumps(entry)}"})
        bare.callback(bare.mesh.change_policy, topic, {"schedule": None})
    for program in programs:
        wait(program.has_ticked)
