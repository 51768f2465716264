"""A task's own retries."""

import pytest
from harness import wait
from project import classes_of, reach
from shop import tasks

from nsqmesh import Retry
from nsqmesh.django import retries
from nsqmesh.django._retries import marks


@pytest.fixture(autouse=True)
def no_mark_stays():
    yield
    marks.clear()


@pytest.mark.parametrize("marked", [tasks.flaky, tasks.flaky.func])
def test_a_task_gives_up_sooner_than_its_queue(project, caplog, marked):
    assert retries(max_attempts=2)(marked) is marked
    project.start_worker("default")
    result = reach(tasks.flaky.enqueue(9), "FAILED")
    assert "Missing" in project.await_letters()[0]
    assert (tasks.calls, classes_of(result)) == ([1, 2], [tasks.Order.Missing] * 2)
    assert project.signals.count("finished FAILED") == caplog.text.count("is given up") == 1


def test_the_policy_still_ends_a_task_that_asks_for_more(project, caplog):
    retries(max_attempts=9)(tasks.flaky)
    project.start_worker("default")
    reach(tasks.flaky.enqueue(9), "FAILED")
    project.await_letters()
    assert tasks.calls == [1, 2, 3] and "although its task allows 9" in caplog.text


def test_the_delay_doubles_unless_the_exception_has_its_own(bare, proxy, monkeypatch):
    def fail_at_once(exchange):
        proxy.faults["/fail"] = fail_at_once
        exchange.path = exchange.path.replace(f"delay={exchange.query['delay']}", "delay=0ms")
        exchange.pass_on()

    def error(_):
        return Retry(delay=7) if len(tasks.calls) == 4 else OSError()

    monkeypatch.setattr(tasks.Order, "Missing", error)
    retries(delay=10, max_delay=30)(tasks.flaky)
    proxy.faults["/fail"] = fail_at_once
    bare.configure(nodes=[proxy.address])
    bare.start_worker("default")
    tasks.flaky.enqueue(4)
    wait(lambda: len(tasks.calls) == 5)
    *doubled, own = (int(exchange.query["delay"][:-2]) / 1000 for exchange in proxy.requests("/fail"))
    assert all(least <= delay <= 1.2 * least for delay, least in zip(doubled, [10, 20, 30], strict=True))
    assert own == 7


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"max_attempts": 20}, "20 attempts, but max-attempts is 10"),
        ({"delay": 1}, "1 s after attempt 1, but retry-delay is then 90 s"),
        ({"delay": 200}, "200 s after attempt 3, but retry-delay is then 360 s"),
        ({"delay": 90, "max_delay": 9000}, "9000 s, but max-defer is 7200 s"),
        ({"delay": 200, "max_attempts": 3}, None),
        ({"delay": 90, "max_delay": 3600}, None),
    ],
)
def test_the_worker_says_what_the_policy_overrules(project, options, words):
    project.set_policy(".*", "retry-delay=90s..1h max-attempts=10 max-defer=2h")
    retries(**options)(tasks.echo)
    expected = f"Warning: in {project.prefix}.default, shop.tasks.echo asks for" if words else ""
    warnings = project.start_worker()
    assert warnings.startswith(expected) and warnings.count("\n") == bool(words) and (words or "") in warnings


@pytest.mark.parametrize(
    ("setting", "days", "words"),
    [
        ("max-depth=9", 366, ""),
        ("durability=memory max-defer=2d", 1, "an hour"),
    ],
)
def test_the_worker_knows_the_longest_delay(project, setting, days, words):
    project.set_policy(".default", setting)
    retries(delay=days * 86400)(tasks.echo)
    warnings = project.start_worker("default")
    assert words in warnings and bool(warnings) == bool(words)


def test_the_worker_names_a_mark_that_does_nothing(project):
    retries(max_attempts=1)(tasks.plain)
    assert "does nothing for shop.tasks.plain" in project.start_worker("default")


@pytest.mark.parametrize(
    "options",
    [{"max_attempts": 0}, {"delay": -1}, {"delay": "1"}, {"max_delay": 5}, {"delay": 5, "max_delay": 1}],
)
def test_wrong_arguments(options):
    with pytest.raises((TypeError, ValueError), match=list(options)[-1]):
        retries(**options)
