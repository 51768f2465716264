"""The manual's Django code and the example project work as shown."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import HTTPCookieProcessor, ProxyHandler, build_opener

import pytest
from api import IS_BACKPORT, PACKAGE
from django.test import override_settings
from harness import PATIENCE, PROGRAM, running, start_node, wait
from shop import tasks

import nsqmesh

ROOT = Path(__file__).parents[5]
PAGES = ROOT / "docs/django.md", ROOT / "docs/appendix/django.md"
PAGE = "".join(page.read_text() for page in PAGES).replace("django.tasks", PACKAGE)


def blocks(page, language):
    return re.findall(rf"```{language}\n(.*?)```", page, re.DOTALL)


def listing(name):
    return next(block for block in blocks(PAGE, "python") if block.startswith(f"# {name}\n"))


class Shell(ExitStack):
    """Runs commands in a folder, where they find the package and a node of their own."""

    def __init__(self, tmp_path):
        super().__init__()
        self.folder = tmp_path / "project"
        self.folder.mkdir()
        self.node = self.enter_context(start_node(tmp_path))
        path = [str(Path(nsqmesh.__file__).parents[1]), *filter(None, [os.environ.get("PYTHONPATH")])]
        variables = {"NSQMESH_ADDRESS": self.node.address, "PYTHONPATH": os.pathsep.join(path)}
        self.options = {"cwd": self.folder, "env": os.environ | variables | {"PYTHONUNBUFFERED": "1"}}
        self.log = tmp_path / "log"

    def words(self, line):
        program, *words = shlex.split(line)
        return [{"python": sys.executable, "nsqmesh": PROGRAM}[program], *words]

    def run(self, line):
        subprocess.run(self.words(line), check=True, timeout=PATIENCE, **self.options)

    def start(self, line):
        log = self.enter_context(self.log.open("a"))
        return self.enter_context(running(*self.words(line), stdout=log, stderr=log, **self.options))

    def await_output(self, pattern):
        return wait(lambda: re.search(pattern, self.log.read_text()))


@pytest.fixture
def shell(tmp_path):
    with Shell(tmp_path) as shell:
        yield shell


def test_a_new_project_runs_its_first_task_and_a_periodic_one(shell):
    shell.run("python -m django startproject site_ .")
    shell.run("python manage.py startapp shop")
    with (shell.folder / "site_/settings.py").open("a") as settings:
        settings.write(f'INSTALLED_APPS += ["shop"]\n{listing("settings.py")}')
    (shell.folder / "shop/tasks.py").write_text(listing("tasks.py") + listing("tasks.py, with retries"))
    enqueue, work, *printed = blocks(PAGE, "console")[0].splitlines()
    shell.run(enqueue.removeprefix("$ "))
    worker = shell.start(work.removeprefix("$ "))
    for line in printed:
        shell.await_output(re.escape(line))
    worker.terminate()
    assert worker.wait(PATIENCE) == 0

    for command in re.split("\n(?=nsqmesh)", "".join(blocks(PAGE, "sh"))):
        shell.run(command.replace("replicas=3", "durability=disk").replace("@every 1h", "@every 1s"))
    with (shell.folder / "site_/settings.py").open("a") as settings:
        settings.write(
            'TASKS["default"] |= {"QUEUES": ["default", "periodic"], "OPTIONS": {"results": True}}'
        )
    shell.log.write_text("")
    shell.start(work.removeprefix("$ "))
    shell.await_output("Hello, Ann!")
    assert "Warning" not in shell.log.read_text()


def test_the_periodic_queue_runs_each_entry_and_each_call(project):
    *_, id, schedule = shlex.split(next(block for block in blocks(PAGE, "sh") if "schedule=" in block))
    entries = [entry[entry.index("{") :] for entry in schedule.splitlines() if "greet" in entry]
    project.set_policy(".default", id)
    for entry in entries * 2:
        project.publish(entry.replace("greet", "echo"))
    tasks.echo.enqueue(name="Ann"), tasks.echo.enqueue(name="Ann")
    assert len(entries) == 2 and project.mesh.counts(f"{project.prefix}.default").waiting == 4


def test_the_settings_for_tests_need_no_node():
    names = {}
    exec(listing("test_settings.py"), names)
    with override_settings(TASKS=names["TASKS"]):
        assert tasks.echo.using(queue_name="mail").enqueue(1).return_value == [[1], {}]


def test_a_summary_task_is_deduplicated_by_its_first_argument(project):
    setting = re.search("`(dedupe=/args[^`]*)`", (ROOT / "docs/celery.md").read_text())[1]
    project.set_policy(".default", setting)
    for batch in "a", "a", "b":
        project.publish({"task": "shop.tasks.echo", "args": [batch]})
    project.start_worker("default")
    wait(lambda: len(tasks.calls) >= 2)
    assert [args for args, _ in tasks.calls] == [("a",), ("b",)]


def test_the_plain_handler_leaves_a_test_case_its_connection(shell):
    readme = (ROOT / "httpapi/clients/python/README.md").read_text()
    handler = next(block for block in blocks(readme, "python") if block.startswith("def handler"))
    (shell.folder / "check.py").write_text(f"""
import django.conf, django.db, django.test, unittest
from nsqmesh import Job
file = dict(ENGINE="django.db.backends.sqlite3", NAME="db")  # One in memory would ignore a close.
django.conf.settings.configure(DATABASES=dict(default=file))
django.setup()
def bill(job): django.db.connection.cursor().execute("select 1")
{handler}
handler(Job("outside"))
assert django.db.connection.connection is None
class Test(django.test.TestCase):
    def test(self): handler(Job("inside"))
unittest.main()
""")
    shell.run("python check.py")


@pytest.mark.skipif(IS_BACKPORT, reason="needs Django 6")
def test_the_example_runs(shell):
    ignored = shutil.ignore_patterns("db.sqlite3")
    shutil.copytree(ROOT / "deploy/examples/django", shell.folder, ignore=ignored, dirs_exist_ok=True)
    policies = shell.folder / "mesh.toml"
    policies.write_text(
        policies.read_text().replace("replicas = 3", "replicas = 1").replace("every 10s", "every 1s")
    )
    shell.run("python manage.py test")
    assert b"tasks" not in shell.node.request("GET", "/stats")[1]
    shell.run("python manage.py makemigrations --check")
    shell.run("nsqmesh apply mesh.toml")
    shell.run("python manage.py migrate")
    shell.start("python manage.py runserver --noreload 127.0.0.1:0")
    site = shell.await_output(r"http://127\.0\.0\.1:\d+")[0]
    browser = build_opener(ProxyHandler({}), HTTPCookieProcessor())

    def visit(url, **form):
        with browser.open(url, urlencode(form).encode() or None, PATIENCE) as response:
            return response.url, response.read().decode()

    token = re.search('name="csrfmiddlewaretoken" value="(.*?)"', visit(site)[1])[1]
    assert "not sent yet" in visit(site, email="ann@example.com", total=17, csrfmiddlewaretoken=token)[1]
    report, page = visit(f"{site}/reports/", csrfmiddlewaretoken=token)
    assert "waiting for a worker" in page

    shell.start(
        re.search("python manage.py nsqmesh_worker.*", (ROOT / "deploy/examples/README.md").read_text())[0]
    )
    wait(lambda: "Orders: 1. Sales: 17." in visit(report)[1])
    assert "refresh" not in visit(report)[1]
    wait(lambda: "The receipt is sent." in visit(site)[1])
    shell.await_output("Subject: Receipt for order 1")
    shell.await_output("orders in the 5 minutes before .*: 1")
    assert "Warning" not in shell.log.read_text()
