"""The manual's recipes for running workers do what it says."""

import os
import sys
import threading
from contextlib import closing
from http.client import HTTPConnection
from importlib.util import find_spec
from pathlib import Path
from types import SimpleNamespace

import pytest
from harness import PATIENCE, raising, running, wait

from nsqmesh import Postpone, Retry

ROOT = Path(__file__).parents[4]


def recipe(name):
    pages = ROOT / "docs/recipes.md", ROOT / "docs/appendix/workers.md"
    blocks = "".join(page.read_text() for page in pages).split("```")
    return next(block for block in blocks if f"def {name}(" in block).removeprefix("python")


def test_sentry_gets_one_event_for_each_failure_without_the_user_of_another(queue):
    if not find_spec("sentry_sdk"):
        pytest.skip("this Python has no sentry_sdk")
    source = """
        def handler(job):
            if job.text == "anna":
                sentry_sdk.set_user({"id": "anna"})
            raise Postpone(600) if job.text == "later" else KeyError(job.text)
        def print_instead(event, _):
            print(event.get("user"))
        sentry_sdk.init("http://key@127.0.0.1:1/1", before_send=print_instead, send_client_reports=False)
        with Client() as mesh:
            mesh.work(TOPIC, "c", reported(handler))
            sys.stdin.read()
    """
    queue.put("anna", "later", "nobody")
    with queue.run_program(source, before=recipe("reported")) as process:
        queue.await_count("deferred", 3)
        assert process.communicate()[0].splitlines() == ["{'id': 'anna'}", "None"]


def test_a_handler_gives_up_sooner_than_its_channel(proxied, proxy, queue):
    errors = [Postpone(0), OSError("first"), Retry("own", 0), OSError("mail server")]
    names = {"send": lambda _: raising(errors.pop(0))(None)}
    exec(recipe("retrying"), names)
    queue.put("{}")
    proxied.work(queue.topic, "c", names["mail"])
    assert "mail server" in wait(lambda: proxy.requests("/reject"))[0].query["error"]
    assert [exchange.query["delay"] for exchange in proxy.requests("/fail")] == ["1000ms", "0ms"]


def test_the_worker_with_processes_runs(node, tmp_path):
    for block in (ROOT / "docs/workers.md").read_text().split("```python\n# ")[1:]:
        name, _, source = block.partition("```")[0].partition("\n")
        (tmp_path / name).write_text(source)
    (tmp_path / "report").write_text("x")
    node.request("POST", "/pub?topic=files", b"report")
    with running(
        sys.executable, "worker.py", cwd=tmp_path, env=os.environ | {"NSQMESH_ADDRESS": node.address}
    ):
        wait((tmp_path / "report.gz").exists)


def test_the_probe_fails_while_a_handler_is_stuck(mesh, queue):
    names, release, clock = {}, threading.Event(), [0]
    exec(recipe("watched"), names)
    names["time"] = SimpleNamespace(monotonic=lambda: clock[0])

    def status():
        with closing(HTTPConnection(*server.server_address, timeout=PATIENCE)) as connection:
            connection.request("GET", "/")
            return connection.getresponse().status

    with names["serve_probe"](("127.0.0.1", 0)) as server:
        queue.put("x")
        mesh.work(queue.topic, "c", names["watched"](lambda _: release.wait(PATIENCE)))
        wait(lambda: names["began"])
        assert status() == 200
        clock[0] = 121
        assert status() == 500
        release.set()
        wait(lambda: status() == 200)
        server.shutdown()
