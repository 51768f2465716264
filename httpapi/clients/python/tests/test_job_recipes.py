"""The manual's recipes for kinds of jobs have the outcomes that it promises, under its own policies."""

import json
import logging
import re
import shlex
import subprocess
import threading
import time
from collections import Counter
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest
from harness import PROGRAM, Proxy, start_node, wait, working

from nsqmesh import Client, Job, Retry, Tasks


class Manual:
    def __init__(self, node, mesh):
        self.node, self.mesh = node, mesh

    def tool(self, line):
        command = [PROGRAM, *shlex.split(line), f"--address={self.node.address}"]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout

    def follow(self, page, heading, **names):
        """Set the policies of a section, run its Python, and return what that defines."""
        text = (Path(__file__).parents[4] / "docs" / page).read_text()
        section = text.split(f"\n## {heading}")[1].split("\n## ")[0].replace("\\\n", "")
        for line in re.findall("^nsqmesh (policy change .*)", section, re.MULTILINE):
            self.tool(line.replace("replicas=3", "durability=disk"))
        names |= {"mesh": self.mesh, "Job": Job, "datetime": datetime, "timedelta": timedelta}
        exec(section.split("```python")[1].split("```")[0], names)
        return SimpleNamespace(**names)


@pytest.fixture
def manual(tmp_path):
    with start_node(tmp_path) as node, Client(node.address) as mesh:
        yield Manual(node, mesh)


def test_only_current_reminders_are_sent(manual):
    recipe = manual.follow("recipes.md", "A reminder", time=time)
    now, next_week, sent = datetime.now(UTC), datetime.now(UTC) + timedelta(days=7), []
    for name, due in (
        ("later", now),
        ("later", next_week),
        ("cancelled", now),
        ("due", next_week),
        ("due", now),
    ):
        recipe.set_reminder(name, due)
    assert recipe.cancel_reminder("cancelled")
    manual.mesh.work("reminders", "mail", sent.append)
    assert wait(lambda: sent)[0].json() == {"id": "due"}
    assert not recipe.cancel_reminder("due")


def test_a_long_job_outlives_a_deploy(manual):
    batches = []
    db = SimpleNamespace(export_next_batch=lambda text: batches.append(text) or len(batches) == 3)
    export = manual.follow("recipes.md", "A long job", db=db).export
    interrupted = Job("17")
    interrupted.interrupted.set()
    with pytest.raises(InterruptedError):
        export(interrupted)
    manual.mesh.publish("exports", "17")
    wait(lambda: batches == ["17"] * 3)


def test_a_webhook_follows_no_redirect(manual):
    def redirect(exchange):
        exchange.send_response(307)
        exchange.send_header("Location", "/login")
        exchange.send_header("Content-Length", 0)
        exchange.end_headers()

    urllib3 = pytest.importorskip("urllib3")
    manual.follow("recipes.md", "Webhooks", urllib3=urllib3, Retry=Retry)
    with Proxy(manual.node) as tenants:
        threading.Thread(target=tenants.serve_forever, args=(0.01,), daemon=True).start()
        tenants.faults = {"/moved": redirect, "/fine": lambda exchange: exchange.respond(200, b"")}
        for name in "fine", "moved":
            manual.mesh.publish(
                "webhooks", {"tenant": name, "url": f"http://{tenants.address}/{name}", "event": 7}
            )
        wait(lambda: "moved answered with status 307" in manual.tool("channel info webhooks/call"))
        assert json.loads(wait(lambda: tenants.requests("/fine"))[0].body) == 7
        assert not tenants.requests("/login")
        tenants.shutdown()


def test_each_attempt_logs_the_trace_id(manual, caplog):
    def book_courier(log, order):
        log.warning("booking %s", order)
        raise Retry("no courier")

    manual.tool("policy change shipments retry-delay=1ms max-attempts=2")
    recipe = manual.follow("recipes.md", "A trace id", logging=logging, book_courier=book_courier)
    recipe.request_shipment(17, "4bf9")
    expected = [("4bf9", 1), ("4bf9", 2)]
    wait(lambda: [(one.trace, one.attempt) for one in caplog.records if one.name == "shipping"] == expected)


class Imports:
    """A database whose connection breaks after the first commit of each part."""

    def __init__(self):
        self.unfinished, self.runs, self.summaries = {}, Counter(), []
        self.is_mended = False

    def add_parts(self, batch, parts):
        self.unfinished.setdefault(batch, set(parts))

    def import_part(self, batch, part):
        if part == "bad" and not self.is_mended:
            raise ValueError("bad part")
        self.unfinished[batch].discard(part)
        self.runs[part] += 1
        if self.runs[part] == 1:
            raise ConnectionError("broken after the commit")

    def has_unfinished_parts(self, batch):
        return bool(self.unfinished[batch])

    def write_summary(self, batch):
        self.summaries.append((batch, len(self.unfinished[batch])))


def test_a_fan_out_ends_in_one_summary(manual):
    db, tasks = Imports(), Tasks("shop", manual.mesh)
    recipe = manual.follow("celery.md", "A fan-out", db=db, tasks=tasks, __name__="imports")
    manual.tool("policy change shop.parts retry-delay=1ms max-attempts=3")
    with working(tasks, concurrency=8):
        run_imports(manual, recipe, db)


def run_imports(manual, recipe, db):
    recipe.start_import("held up", ["good", "bad"])
    wait(lambda: "bad part" in manual.node.request("GET", "/messages/find?topic=nsqmesh_dead")[1].decode())
    parts = [str(number) for number in range(20)]
    for _ in range(2):
        recipe.start_import("repeated", parts)
    wait(lambda: all(db.runs[part] == 3 for part in parts))
    recipe.start_import("empty", [])
    db.is_mended = True
    manual.tool("dead-letter send-back shop.parts --all")
    wait(lambda: ("held up", 0) in db.summaries)
    assert sorted(db.summaries) == [("empty", 0), ("held up", 0), ("repeated", 0)]
