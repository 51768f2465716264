"""Child processes log through their parent."""

# ruff: noqa: F811

import logging
import sys
import threading
import time
from collections import Counter
from decimal import Decimal
from pathlib import Path

import logged
import pytest
from children import is_alive, limit_once_ready, notes  # noqa: F401
from harness import PATIENCE

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")

MASK = """
def mask(record):
    record.msg, record.args = record.getMessage().replace("4111", "****"), ()
    return True
class Masking(logging.Formatter):
    def format(self, record):
        return super().format(record).replace("4111", "****")
def factory(*arguments, make=logging.getLogRecordFactory(), **more):
    mask(record := make(*arguments, **more))
    return record
"""


@pytest.fixture
def lines_of(queue, monkeypatch):
    """Runs jobs in a program that `script` sets up, and returns all that it and its child have written."""

    def run(jobs, script, setup=""):
        monkeypatch.setenv("SETUP", setup)
        before = f"import logging, os, sys\nos.dup2(1, 2)\nsys.path.append({str(Path(__file__).parent)!r})"
        source = "mesh = Client(); mesh.work(TOPIC, 'c', logged.handle, processes=1); input(); mesh.close()"
        queue.put(*jobs)
        with queue.run_program(source, f"{before}\nimport logged\n{MASK}\n{script}") as worker:
            queue.await_count("finish", len(jobs))
            return worker.communicate("\n", PATIENCE)[0].splitlines()

    return run


@pytest.fixture
def records(mesh, queue, caplog):
    """Runs a job, and returns its records as soon as it is finished."""

    def run(job):
        queue.put(job)
        mesh.work(queue.topic, "c", logged.handle, processes=1)
        queue.await_count("finish", 1)
        return [record for record in caplog.records if record.name.startswith("shop")]

    return run


@pytest.fixture
def add_filter():
    yield logged.log.addFilter
    logged.log.filters.clear()


@pytest.mark.parametrize(
    "masking",
    [
        "logging.root.handlers[0].addFilter(lambda record: mask(record))",
        "logging.root.handlers[0].setFormatter(Masking())",
        "logged.log.addFilter(mask)",
        "logging.setLogRecordFactory(factory)",
    ],
)
def test_the_main_script_masks_what_a_child_logs(lines_of, masking):
    assert lines_of(["charges"], f"logging.basicConfig(format='%(message)s')\n{masking}") == ["charged ****"]


@pytest.mark.parametrize(("setup", "logger"), [("basic", "logging.root"), ("dict", "logged.log")])
def test_an_import_that_sets_logging_up_again_changes_nothing(lines_of, setup, logger):
    lines = lines_of(["charges"], f"{logger}.handlers[0].addFilter(mask); {logger}.setLevel('INFO')", setup)
    assert lines == ["importing ****", "charged ****", "exiting ****"]


def test_filters_and_formatters_see_the_context_of_the_job(lines_of):
    lines = lines_of(["knows_its_context"], "logged.secrets.append('swordfish')", "context")
    assert lines == ["acme [17] ann [ann] *** and ***"]


def test_a_logger_that_a_job_makes_keeps_its_class_and_gets_its_level(lines_of):
    script = "logging.basicConfig(format='%(message)s')\n"
    script += "for name in 'tool', 'library': logging.getLogger(name).setLevel('INFO')"
    assert lines_of(["uses_libraries"], script) == ["working", "chatting"]


def test_captured_warnings_are_masked(lines_of):
    script = "logging.basicConfig(); logging.captureWarnings(True); logging.root.handlers[0].addFilter(mask)"
    text = "".join(lines_of(["warns"], script))
    assert "card **** expires" in text and "4111" not in text


@pytest.mark.parametrize(
    ("script", "line"),
    [
        ("", "own charged 4111"),
        ("logging.basicConfig(format='main %(message)s')", "main charged 4111"),
        ("logged.log.addFilter(mask)", "charged ****"),
    ],
)
def test_a_job_that_sets_logging_up_doubles_and_bypasses_nothing(lines_of, script, line):
    assert lines_of(["sets_logging_up"], script) == [line]


def test_a_job_may_add_a_log_handler_and_a_filter(records, notes):
    assert [record.msg for record in records("keeps_a_file")] == ["kept"]
    assert notes("file") == [["kept"]]


def test_a_new_level_holds_from_the_next_job_on(records, queue, caplog):
    assert records("informs") == []
    caplog.set_level("INFO", "shop")
    queue.put("informs")
    queue.await_count("finish", 2)
    assert caplog.messages == ["billed"]


def test_values_keep_their_types_or_else_their_texts(records, notes, monkeypatch):
    (notes.folder / "this_job_alone.py").write_text("class Thing:\n def __str__(self): return 'thing'")
    monkeypatch.syspath_prepend(notes.folder)
    first, *others = records("has_odd_values")
    assert first.args == {"sum": Decimal("1.25"), "card": logged.Card("4111")}
    assert (first.card, first.tags["a"][0], "lock" in first.lock) == (logged.Card("4111"), 1, True)
    assert (first.funcName, first.process) == ("has_odd_values", *notes.pids("children"))
    texts = ["7 items", "{'event': 'paid'}", "<rows> <scratch> thing", "deep", "x" * 300_000]
    assert [record.getMessage() for record in others] == texts and others[1].msg == {"event": "paid"}
    assert all(isinstance(argument, str) for argument in others[2].args)
    assert not notes("loaded") and "this_job_alone" not in sys.modules
    assert others[-1].name == "shop.job17" and "shop.job17" not in logging.root.manager.loggerDict


def test_an_exception_keeps_its_class_causes_and_frames(records, caplog, add_filter):
    handled = []
    add_filter(lambda _: handled.append(sys.exc_info()) or True)
    (record,) = records("logs_errors")
    assert handled == [record.exc_info]
    assert type(record.exc_info[1].__cause__) is KeyError
    for text in '{}["sku"]', "direct cause", "handlers.Awkward: gateway said 502", "in logs_errors":
        assert text in caplog.text


def test_records_of_threads_and_forks_arrive_whole(records):
    assert Counter(record.msg for record in records("logs_from_everywhere")) == {
        letter * 20_000: 20 for letter in "ftm"
    }


def test_the_lines_before_a_crash_precede_its_own_despite_a_slow_filter(mesh, queue, caplog, add_filter):
    add_filter(lambda _: time.sleep(0.01) or True)
    queue.put("crashes")
    mesh.work(queue.topic, "c", logged.handle, processes=1)
    queue.await_error()
    assert caplog.messages[:50] == [f"step {number}" for number in range(50)]
    assert "failed in attempt 1" in caplog.messages[50]


def test_a_filter_that_hangs_holds_up_no_time_limit(mesh, queue, notes, limit_once_ready, add_filter):
    is_released = threading.Event()
    add_filter(lambda _: is_released.wait(2 * PATIENCE))
    queue.put("hangs")
    mesh.work(queue.topic, "c", logged.handle, processes=1, time_limit=1)
    try:
        assert "time limit" in queue.await_error()["error"]
        assert not is_alive(notes.pids("children")[0])
    finally:
        is_released.set()


def test_a_filter_that_raises_loses_only_its_record(records, add_filter, capfd):
    add_filter(lambda record: record.msg[0] != "f" or int(record.msg))
    assert len(records("logs_from_everywhere")) == 40
    errors = capfd.readouterr().err
    assert errors.count("has raised ValueError") == 20 and "fff" not in errors
