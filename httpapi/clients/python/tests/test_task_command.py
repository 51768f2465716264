"""`python -m nsqmesh`, also with child processes."""

import itertools
import os
import re
import subprocess
import sys
from contextlib import ExitStack
from importlib import import_module
from pathlib import Path

import pytest
from harness import PATIENCE, running, wait

from nsqmesh import TaskFailed

SOURCE = """
import asyncio, os, pathlib, time
from nsqmesh import Tasks

tasks = Tasks(__name__)
loops = []

@tasks.task(result=True)
async def where():
    loops.append(asyncio.get_running_loop())
    return [os.getpid(), len(set(loops))]

@tasks.task(result=True, max_attempts=1)
def crash():
    os._exit(3)

@tasks.task(result=True, max_attempts=1, time_limit=0.2)
def hang():
    time.sleep(600)

@tasks.task(result=True)
async def export():
    try:
        pathlib.Path("began").touch()
        await asyncio.sleep(600)
    finally:
        pathlib.Path("unwound").touch()
"""

numbers = itertools.count()


@pytest.fixture
def app(node, tmp_path, monkeypatch):
    """A module with tasks. Its `start` runs the command."""
    name = f"app{next(numbers)}"
    (tmp_path / f"{name}.py").write_text(SOURCE)
    monkeypatch.setenv("NSQMESH_ADDRESS", node.address)
    env = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    monkeypatch.syspath_prepend(tmp_path)
    module = import_module(name)
    with ExitStack() as stack:
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        module.start = lambda *words: stack.enter_context(
            running(sys.executable, "-m", "nsqmesh", *words, cwd=tmp_path, env=env, **pipes)
        )
        yield module


def test_a_child_runs_tasks_and_its_end_is_their_result(app, tmp_path):
    worker = app.start(f"{app.__name__}:tasks", "--processes=1", "default", "--msg-timeout=8")
    assert worker.stdout.readline() == f"Running the tasks of {app.__name__}.default in 1 process.\n"
    first, second = (app.where.result(app.where.enqueue(), timeout=PATIENCE) for _ in range(2))
    assert first == second and first[0] != worker.pid
    for task, words in (app.crash, "exited with status 3"), (app.hang, "time limit of 0.2 s"):
        with pytest.raises(TaskFailed, match=words):
            task.result(task.enqueue(), timeout=PATIENCE)

    id = app.export.enqueue()
    wait((tmp_path / "began").exists)
    assert app.export.cancel(id) == "running"
    with pytest.raises(TaskFailed, match="was cancelled"):
        app.export.result(id, timeout=PATIENCE)
    assert (tmp_path / "unwound").exists()
    worker.terminate()
    worker.communicate(timeout=PATIENCE)
    assert worker.returncode == 0


def test_a_stuck_thread_fails_its_call_and_ends_the_worker(app):
    id = app.hang.enqueue()
    worker = app.start(app.__name__)
    assert "nsqmesh: the handlers of" in worker.communicate(timeout=PATIENCE)[0] and worker.returncode == 1
    with pytest.raises(TaskFailed, match="time limit"):
        app.hang.result(id, timeout=PATIENCE)


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (["APP.py"], "name a module as an import does"),
        (["missing.tasks"], "nor PYTHONPATH has the module missing.tasks"),
        (["json"], "json has no Tasks"),
        (["APP:loops"], "has no Tasks named loops"),
        (["APP", "--recycle-mb=5"], "nsqmesh: recycle_mb needs processes"),
    ],
)
def test_wrong_arguments(app, words, error):
    worker = app.start(*(word.replace("APP", app.__name__) for word in words))
    output = worker.communicate(timeout=PATIENCE)[0]
    assert error in output and "Traceback" not in output and worker.returncode


def test_the_test_in_the_manual_needs_no_node(tmp_path, refusing):
    page = (Path(__file__).parents[4] / "docs/tasks.md").read_text()
    for source, name in re.findall(r"```python\n(# (\w+\.py)\n.*?)```", page, re.DOTALL):
        (tmp_path / name).write_text(source)
    program = "from test_shop import *; test_a_new_user_is_welcomed()"
    env = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path), "NSQMESH_ADDRESS": refusing}
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, env=env, check=True)
