"""Child processes log through their parent."""

# ruff: noqa: F811

import logging
import sys
import threading
import time
from collections import Counter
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
    """Runs a job, and returns its records once the worker has stopped."""

    def run(job):
        queue.put(job)
        mesh.work(queue.topic, "c", logged.handle, processes=1)
        queue.await_count("finish", 1)
        mesh.close()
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
    lines = lines_of(["knows_its_context"], "", "context")
    assert lines == ["acme [17] acme <acme> billed", "nobody [17] nobody <nobody> unknown"]


def test_a_logger_that_only_the_import_of_a_child_disables_still_logs(lines_of):
    assert lines_of(["charges"], "", "disabling") == ["charged 4111"]


def test_the_lines_of_an_import_that_fails_arrive(mesh, queue, caplog, monkeypatch, add_filter):
    monkeypatch.setenv("SETUP", "broken")
    add_filter(lambda _: time.sleep(0.3) or True)
    with pytest.raises(ChildProcessError):
        mesh.work(queue.topic, "c", logged.handle, processes=1)
    assert caplog.messages == ["no database"]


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
        ("", "charged 4111"),
        ("logging.basicConfig(format='main %(message)s')", "main charged 4111"),
        ("logged.log.addFilter(mask)", "charged ****"),
    ],
)
def test_a_job_that_sets_logging_up_doubles_and_bypasses_nothing(lines_of, script, line):
    assert lines_of(["sets_logging_up"], script) == [line]


def test_a_job_may_drop_records_by_a_filter_or_a_level(records):
    assert [record.msg for record in records("adds_a_filter")] == ["kept"]


@pytest.mark.parametrize("change", ["logged.log.setLevel('ERROR')", "logging.disable('WARNING')"])
def test_a_level_that_the_parent_raises_later_holds(lines_of, change):
    script = f"logged.log.addFilter(lambda _: {change} or True)"
    assert lines_of(["charges", "charges"], script) == ["charged 4111"]


def test_a_filter_may_mask_by_arguments(records, add_filter):
    def mask(record):
        if isinstance(record.args, dict):
            record.args["password"] = "***"
        else:
            record.args = tuple("***" if one == "hunter2" else one for one in record.args)
        return True

    add_filter(mask)
    texts = [one.getMessage() for one in records("has_a_password")]
    assert texts == ["*** Card(number='1') 7 1.2", "***", "<vault> 1"]


def test_values_that_are_not_plain_arrive_as_texts(records, notes):
    first, *others = records("has_odd_values")
    assert (first.card, first.tags["a"][0], "lock" in first.lock) == ("Card(number='4111')", 1, True)
    assert (first.funcName, first.process) == ("has_odd_values", *notes.pids("children"))
    texts = ["1.5", "{'event': 'paid'}", "deep", "x" * 300_000]
    assert [one.getMessage() for one in (first, *others)] == texts and others[0].msg == {"event": "paid"}
    assert others[-1].name == "shop.job17" and "shop.job17" not in logging.root.manager.loggerDict


def test_an_exception_keeps_its_name_members_and_frames(records, caplog, add_filter):
    handled = []
    add_filter(lambda _: handled.append(sys.exc_info()) or True)
    (record,) = records("logs_errors")
    assert handled == [record.exc_info]
    assert record.exc_info[0].__name__ == "ExceptionGroup"
    for text in '{}["sku"]', "KeyError: 'sku'", "handlers.Awkward: gateway said 502", "in logs_errors":
        assert text in caplog.text


def test_records_of_threads_and_forks_arrive_whole(records):
    assert Counter(record.msg for record in records("logs_from_everywhere")) == {
        letter * 20_000: 20 for letter in "ftm"
    }


def test_the_lines_before_a_crash_arrive_despite_a_slow_filter(mesh, queue, caplog, add_filter):
    add_filter(lambda _: time.sleep(0.01) or True)
    queue.put("crashes")
    mesh.work(queue.topic, "c", logged.handle, processes=1)
    queue.await_error()
    mesh.close()
    assert [line for line in caplog.messages if line.startswith("step")] == [f"step {n}" for n in range(50)]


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
