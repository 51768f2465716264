"""The settings, policies and workers of a test's project."""

import io
import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from api import IS_BACKPORT, task_backends, task_enqueued, task_finished, task_started
from django.core.management import call_command
from django.test import override_settings
from harness import PATIENCE, PROGRAM, running, wait

from nsqmesh import Client

SETTINGS = {"INSTALLED_APPS": ["shop", "nsqmesh.django", *["django_tasks"] * IS_BACKPORT]}
SIGNALS = {task_enqueued: "enqueued", task_started: "started", task_finished: "finished"}


class Project(ExitStack):
    """`signals` lists the name and the result's status of each signal so far."""

    def __init__(self, node, prefix, folder):
        super().__init__()
        from shop import tasks

        self.node, self.prefix, self.folder = node, prefix, folder
        self.mesh = self.enter_context(Client(node.address, timeout=PATIENCE))
        self.configure()
        tasks.calls.clear()
        tasks.release.clear()
        self.signals = []
        for signal in SIGNALS:
            signal.connect(self._receive)
            self.callback(signal.disconnect, self._receive)

    def _receive(self, signal, task_result, **_):
        self.signals.append(f"{SIGNALS[signal]} {task_result.status}")

    def configure(self, queues=("default", "mail"), **options):
        # With the default timeout, a slow node would get a request twice.
        options = {"nodes": [self.node.address], "prefix": self.prefix, "timeout": PATIENCE, **options}
        self.tasks = {"default": {"BACKEND": "nsqmesh.django.Backend", "QUEUES": queues, "OPTIONS": options}}
        self.enter_context(override_settings(TASKS=self.tasks))

    def set_up(self):
        """Give the project its own topics for results and dead letters, as 1.2 needs, and quick retries."""
        self.set_policy(".*", f"retry-delay=1ms max-attempts=3 dead-letter-topic={self.prefix}-dead")
        self.set_policy("-*", "replace=/id")
        self.set_policy("-results", "message-ttl=7d")
        self.configure(results=True)

    def set_policy(self, suffix, settings):
        body = json.dumps(dict(setting.split("=", 1) for setting in settings.split()))
        status, text = self.node.request("POST", f"/policy/change?pattern={self.prefix}{suffix}", body)
        assert status == 200, text

    def tool(self, *words):
        command = [PROGRAM, *words, f"--address={self.node.address}"]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

    def publish(self, body):
        self.mesh.publish(f"{self.prefix}.default", body)

    def channel(self):
        stats = json.loads(self.node.request("GET", f"/stats?format=json&topic={self.prefix}.default")[1])
        return stats["topics"][0]["channels"][0]

    def await_count(self, name, count=1):
        wait(lambda: self.channel().get(f"{name}_count", 0) >= count)

    def await_letters(self, count=1):
        """Return the errors of the dead letters, once there are enough of them."""

        def errors():
            path = f"/messages/find?topic={self.prefix}-dead&no_bodies=true"
            letters = json.loads(self.node.request("GET", path)[1])["messages"] or []
            return len(letters) >= count and [one["dead_letter"].get("error", "") for one in letters]

        return wait(errors)

    def start_worker(self, *words):
        """Run the command on a thread until the test ends or `stop_worker`, and return its warnings."""
        from shop import tasks

        output, warnings = io.StringIO(), io.StringIO()
        self.output = output
        pool = self.enter_context(ThreadPoolExecutor())
        self.worker = pool.submit(call_command, "nsqmesh_worker", *words, stdout=output, stderr=warnings)
        self.stop_worker = partial(_stop, task_backends["default"]._mesh, self.worker)
        self.callback(self.stop_worker)
        self.callback(tasks.release.set)
        wait(lambda: output.getvalue() or self.worker.done())
        if not output.getvalue():
            self.worker.result()
        return warnings.getvalue()

    def start_process(self, *words, **settings):
        """Start the command in a process of its own, which may also import from the test's folder."""
        lines = [
            f"{name} = {value!r}\n" for name, value in (SETTINGS | {"TASKS": self.tasks} | settings).items()
        ]
        (self.folder / "conf.py").write_text("".join(lines))
        path = os.pathsep.join([str(Path(__file__).parent), *sys.path])
        env = {**os.environ, "DJANGO_SETTINGS_MODULE": "conf", "PYTHONPATH": path}
        command = [sys.executable, "-um", "django", "nsqmesh_worker", *words]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        return self.enter_context(
            running(*command, cwd=self.folder, env=env, start_new_session=True, **pipes)
        )


def _stop(mesh, command):
    """The command closes the shared client as it ends, which must not stop the next worker."""
    mesh.close()
    command.exception(PATIENCE)


def reach(result, status):
    wait(lambda: result.refresh() or result.status == status)
    return result


def classes_of(result):
    return [error.exception_class for error in result.errors]


def output_of(process):
    return process.communicate(timeout=PATIENCE)[0]
