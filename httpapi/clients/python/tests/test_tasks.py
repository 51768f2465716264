"""Named tasks with a worker in this process: results, cancels, unique queues, hooks and deploys."""

import asyncio
import itertools
import re
import subprocess
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from datetime import UTC, datetime
from http import HTTPStatus

import pytest
from harness import LAST_RELEASE, PATIENCE, PROGRAM, start_node, wait, working

from nsqmesh import AsyncClient, Client, Postpone, Reject, RequestError, TaskFailed, Tasks, current_call
from nsqmesh._tasks._attempt import Attempt
from nsqmesh._tasks._broker import Broker
from nsqmesh._tasks._results import Results

UNIQUE = "nsqmesh-unique"

numbers = itertools.count()


class Shop(ExitStack):
    """An application with a prefix of its own. `release` makes further ones that share it."""

    def __init__(self, address):
        super().__init__()
        self.prefix = f"shop{next(numbers)}"
        self.mesh = self.enter_context(Client(address, timeout=PATIENCE))
        self.topic, self.results = f"{self.prefix}.default", f"{self.prefix}-nsqmesh-results"
        self.tasks = self.release()
        self.task = self.tasks.task

    def release(self, mesh=None, **options):
        return Tasks(self.prefix, mesh or self.mesh, **options)

    def work(self, *queues, tasks=None, **options):
        """Start a worker, and return a function that stops it."""
        worker = self.enter_context(ExitStack())
        worker.enter_context(working(tasks or self.tasks, *queues, **options))
        return worker.close

    def gate(self):
        """Return an event that is set at the latest before the workers so far are stopped."""
        self.callback((event := threading.Event()).set)
        return event

    def letters(self, count):
        def listed():
            found = self.mesh.jobs(self.topic, "tasks", state="dead")
            return len(found) >= count and found

        return wait(listed)


@pytest.fixture
def shop(node):
    with Shop(node.address) as shop:
        yield shop


@pytest.fixture
def quick(monkeypatch):
    monkeypatch.setattr("nsqmesh._tasks._attempt._POSTPONEMENT", 0.05)


def value_of(task, id):
    return task.result(id, timeout=PATIENCE)


def failure_of(task, id):
    with pytest.raises(TaskFailed) as failure:
        value_of(task, id)
    return str(failure.value)


def test_plain_and_async_tasks_share_a_queue_and_know_their_call(shop):
    seen = {}

    def note(word):
        call = current_call()
        seen[word] = call.id, call.attempt, call.queue, time.time()

    @shop.task
    def plain(word, *, times=1):
        note(word * times)

    @shop.task
    async def awaited(word):
        note(word)

    @shop.task(queue="mail")
    async def alone(word):
        note(word)

    shop.work()
    due = time.time() + 0.3
    ids = {"late": plain.using(delay=0.3).enqueue("late"), "aa": plain.enqueue("a", times=2)}
    ids |= {"b": asyncio.run(awaited.aenqueue("b")), "c": alone.enqueue("c")}
    ids |= zip("de", shop.tasks.enqueue_many(plain, ((word,) for word in "de")), strict=True)
    ids["f"] = asyncio.run(shop.tasks.aenqueue_many(awaited, [("f",)]))[0]
    wait(lambda: len(seen) == len(ids))
    assert {word: found[:2] for word, found in seen.items()} == {word: (id, 1) for word, id in ids.items()}
    assert seen["c"][2] == "mail" and seen["late"][3] >= due and current_call() is None
    assert shop.mesh.find(shop.results, ids["aa"]) is None and shop.tasks.enqueue_many(plain, []) == []


def test_a_result_is_only_its_own_tasks(shop, node):
    tasks = shop.release(AsyncClient(node.address, timeout=PATIENCE))

    @tasks.task(result=True)
    async def total(numbers):
        numbers.append(0)
        return sum(numbers)

    other, quiet = tasks.task(name="other", result=True)(repr), tasks.task(name="quiet")(repr)
    id = asyncio.run(total.aenqueue([1, 2]))
    with pytest.raises(TimeoutError):
        total.result(id, timeout=0)
    assert other.cancel(id) == "unknown"
    shop.work(tasks=tasks)
    assert asyncio.run(total.aresult(id, timeout=PATIENCE)) == 3
    assert shop.mesh.find(shop.results, f"{id}.ok").json()["args"] == [[1, 2]]
    for task, unknown in (other, id), (total, "f" * 32), (total, f"{id}.ok"), (total, None):
        with pytest.raises(LookupError):
            task.result(unknown, timeout=0)
    with pytest.raises(TypeError, match="result=True"):
        quiet.result(id, timeout=0)


def test_a_result_costs_three_requests_and_a_redelivery_is_skipped(shop, proxy, proxied):
    runs, tasks = [], shop.release(proxied)
    count = tasks.task(name="count", result=True)(lambda: runs.append(1) or len(runs))
    id = count.enqueue()
    body = shop.mesh.jobs(shop.topic)[0].body
    shop.work(tasks=tasks)
    wait(lambda: proxy.requests("/finish"))
    about_it = [one.route for one in proxy.seen if id in one.query.get("id", "") or id.encode() in one.body]
    assert about_it == ["/pub", "/pub", "/find", "/pub", "/pub"]
    shop.mesh.publish(shop.topic, body)
    wait(lambda: len(proxy.requests("/finish")) == 2)
    assert value_of(count, id) == len(runs) == 1


@pytest.mark.parametrize("is_async", [False, True])
def test_attempts_share_the_requests_for_their_records(shop, proxy, proxied, monkeypatch, is_async):
    async def awaited(number):
        return number

    def hold(exchange):
        batches = tasks._app.broker.results._batches
        wait(lambda: batches._open and len(batches._open.bodies) == 3)
        exchange.pass_on()

    def read_in_turn(results, id):
        wait(lambda: id == ids[0] or not proxy.faults)
        return read(results, id)

    read, tasks = Results.read_before_attempt, shop.release(proxied)
    monkeypatch.setattr(Results, "read_before_attempt", read_in_turn)
    monkeypatch.setattr("nsqmesh._tasks._batches._PATIENCE", PATIENCE)
    echo = tasks.task(name="echo", result=True)(awaited if is_async else lambda number: number)
    ids = tasks.enqueue_many(echo, [(number,) for number in range(4)])
    proxy.faults["/pub"] = hold
    shop.work(tasks=tasks, concurrency=4)
    assert [value_of(echo, id) for id in ids] == [0, 1, 2, 3]
    assert proxy.requests("/mpub")[2].body.count(b'"RUNNING"') == 3


@pytest.mark.parametrize("is_async", [False, True])
def test_a_task_has_its_own_attempts_and_can_be_sent_back(shop, is_async):
    seen = []

    def plain():
        seen.append(current_call().job.last_attempt)
        if len(seen) <= 2:
            raise OSError("closed")
        return "mended"

    async def awaited():
        return plain()

    task = shop.task(max_attempts=2, retry_delay=0.001, result=True)(awaited if is_async else plain)
    shop.work()
    id = task.enqueue()
    assert failure_of(task, id).endswith("OSError: closed")
    shop.letters(1)
    shop.mesh.send_back(shop.topic, "tasks")
    wait(lambda: shop.mesh.find(shop.results, f"{id}.ok"))
    assert (value_of(task, id), seen) == ("mended", [False, True, False])


def test_a_value_that_json_would_change_is_no_result(shop):
    pair = shop.task(name="pair", result=True)(lambda: (1, 2))
    unrun = shop.task(name="unrun", result=True, max_attempts=1)(lambda: asyncio.sleep(0))
    shop.work()
    assert "JSON would change this tuple" in failure_of(pair, pair.enqueue())
    assert "use async def" in failure_of(unrun, unrun.enqueue())


def test_each_task_has_its_own_time_limit(shop, monkeypatch):
    monkeypatch.setattr("nsqmesh._time_limit._GRACE", PATIENCE)
    began = threading.Event()

    @shop.task(time_limit=0.1, max_attempts=1, result=True)
    async def sleeping():
        await asyncio.sleep(PATIENCE)

    @shop.task(time_limit=0.1, max_attempts=1, result=True)
    def stuck():
        began.set()
        gate.wait()

    @shop.task(result=True)
    def patient():
        gate.wait()
        return current_call().job.interrupted.is_set()

    shop.work(concurrency=3)
    gate = shop.gate()
    ids = {task: task.enqueue() for task in (patient, sleeping, stuck)}
    assert "time limit of 0.1 s" in failure_of(sleeping, ids[sleeping]) and began.wait(PATIENCE)
    monkeypatch.setattr("nsqmesh._time_limit._GRACE", 0.05)
    assert "time limit of 0.1 s" in failure_of(stuck, ids[stuck])
    gate.set()
    assert value_of(patient, ids[patient]) is False


def test_half_the_work_of_an_interrupted_task_is_no_result(shop):
    began = []

    @shop.task(result=True, max_attempts=1)
    def polling():
        began.append(1)
        return "half" if len(began) <= 2 and current_call().job.interrupted.wait(PATIENCE) else "whole"

    @shop.task(result=True, max_attempts=1)
    async def swallowing():
        began.append(1)
        try:
            await asyncio.sleep(PATIENCE if len(began) <= 2 else 0)
        except asyncio.CancelledError:
            return "half"
        return "whole"

    ids = {task: task.enqueue() for task in (polling, swallowing)}
    stop = shop.work(concurrency=2, stop_timeout=0)
    wait(lambda: len(began) == 2)
    stop()
    shop.work()
    assert [value_of(task, id) for task, id in ids.items()] == ["whole"] * 2


def test_an_async_task_that_is_interrupted_as_it_begins_is_not_left_running(shop, monkeypatch):
    begin, is_beginning = Attempt._begin, threading.Event()

    def begin_late(attempt):
        is_beginning.set()
        wait(lambda: attempt._job._has_told_interruption)
        return begin(attempt)

    monkeypatch.setattr(Attempt, "_begin", begin_late)
    id = shop.task(name="sleep", result=True)(asyncio.sleep).enqueue(PATIENCE)
    stop = shop.work(stop_timeout=0)
    assert is_beginning.wait(PATIENCE)
    stop()
    record = shop.mesh.find(shop.results, id).json()
    assert (record["status"], record["attempts"]) == ("READY", 1)


def test_calls_are_cancelled_while_they_wait_or_run(shop):
    ran = []

    @shop.task(result=True)
    async def export(word):
        ran.append(word)
        await asyncio.sleep(PATIENCE)

    quiet = shop.task(name="quiet")(lambda word, id="": ran.append(word))
    shop.work(msg_timeout=8)
    running = export.enqueue("running")
    wait(lambda: ran)
    waiting, delayed = export.enqueue("waiting"), export.using(delay=3600).enqueue("delayed")
    quiet.enqueue("wanted", id=(unwanted := quiet.enqueue("unwanted")))
    assert [export.cancel(waiting), export.cancel(delayed), quiet.cancel(unwanted)] == ["cancelled"] * 3
    assert [quiet.cancel(unwanted), quiet.cancel("17")] == ["unknown"] * 2
    assert asyncio.run(export.acancel(running)) == "running"
    assert all("was cancelled" in failure_of(export, id) for id in (waiting, delayed, running))
    wait(lambda: ran == ["running", "wanted"])


def test_a_dropped_call_fails_once_it_is_overdue(shop, monkeypatch):
    task = shop.task(name="show", result=True)(repr)
    dropped, waiting = task.enqueue(1), task.enqueue(2)
    shop.mesh.cancel(shop.topic, dropped, field="/id")
    monkeypatch.setattr(Client, "_longest_publish", lambda _: 0)
    assert "has left its queue" in failure_of(task, dropped)
    with pytest.raises(TimeoutError):
        task.result(waiting, timeout=0)


def test_the_wait_for_a_result_outlasts_an_outage(shop, proxy):
    task = shop.release(shop.enter_context(Client(proxy.address, timeout=PATIENCE, retry_for=0))).task(
        name="show", result=True
    )(repr)
    id = task.enqueue(1)
    proxy.faults["/find"] = fail = lambda exchange: exchange.respond(503, b"")
    with pytest.raises(RequestError):
        task.result(id, timeout=0)
    proxy.faults["/find"] = fail
    shop.task(name="show")(repr)
    shop.work()
    assert value_of(task, id) == "1"


def test_a_unique_queue_joins_only_equal_unfinished_calls(shop):
    runs = []
    scan = shop.task(name="scan", queue=UNIQUE, result=True)(lambda word: runs.append(word) or len(runs))
    mail = shop.task(name="mail", queue=f"mail.{UNIQUE}")(lambda word: None)
    first = scan.enqueue("a")
    assert [scan.enqueue(word="a"), asyncio.run(scan.aenqueue("a"))] == [first] * 2
    again, second = shop.tasks.enqueue_many(scan, [("a",), ("b",)])
    assert again == first != second and mail.enqueue("a") == mail.enqueue("a") != first
    assert shop.mesh.counts(shop.results).waiting == 2
    shop.work()
    assert {value_of(scan, first), value_of(scan, second)} == {1, 2}
    assert value_of(scan, scan.enqueue("a")) == 3


def test_a_unique_call_does_not_join_one_that_has_its_outcome(shop, proxy, proxied, monkeypatch):
    runs, tasks, id_to_join = [], shop.release(proxied), Broker._id_to_join
    tasks.task(name="count", queue=UNIQUE)(lambda: runs.append(1) or len(runs))
    count = shop.task(name="count", queue=UNIQUE, result=True)(lambda: 0)
    proxy.faults["/finish"] = lambda exchange: gate.wait() and exchange.pass_on()
    shop.work(tasks=tasks)
    gate = shop.gate()
    assert value_of(count, count.enqueue()) == 1
    with monkeypatch.context() as patch, pytest.raises(RequestError, match="no such call is unfinished"):
        patch.setattr("nsqmesh._tasks._broker._JOIN_TIME", 0)
        count.enqueue()
    monkeypatch.setattr("nsqmesh._tasks._broker._JOIN_TIME", PATIENCE)
    monkeypatch.setattr(Broker, "_id_to_join", lambda *words: id_to_join(*words) or gate.set())
    assert value_of(count, count.enqueue()) == 2


def test_a_unique_call_joins_a_letter_that_was_sent_back(shop):
    @shop.task(queue=UNIQUE, result=True)
    def refuse():
        raise Reject("no")

    stop, topic = shop.work(), f"{shop.prefix}.{UNIQUE}"
    failure_of(refuse, id := refuse.enqueue())
    stop()
    wait(lambda: shop.mesh.send_back(topic, "tasks"))
    assert refuse.enqueue() == id


def test_a_unique_call_cannot_enqueue_itself(shop):
    @shop.task(queue=UNIQUE, result=True, max_attempts=1)
    def chain(step):
        chain.using(delay=3600).enqueue(step + 1)
        chain.enqueue(step)

    shop.work()
    assert "would join its own running call" in failure_of(chain, chain.enqueue(1))
    assert shop.mesh.counts(f"{shop.prefix}.{UNIQUE}", "tasks").delayed == 1


def test_hooks_carry_headers_and_cannot_hide_a_failure(shop):
    request, order = ContextVar("request", default="none"), []

    @contextmanager
    def careless(call):
        order.append("outer")
        try:  # noqa: SIM105
            yield
        except Exception:
            pass

    @contextmanager
    def inner(call):
        order.append("inner")
        if call.attempt:
            request.set(call.headers["request"])
        else:
            call.headers["request"] = f"{request.get()} {call.args[0][:4]}"
            token = request.set("leaked")
        yield
        if not call.attempt:
            request.reset(token)
        elif call.args == ["commit"]:
            raise OSError("no commit")

    tasks = shop.release(hooks=[careless, inner])

    @tasks.task(result=True, max_attempts=1)
    def act(word):
        if word == "fail":
            raise ValueError("bad")
        return request.get()

    request.set("r7")
    failing, commit, good = tasks.enqueue_many(act, [("fail",), ("commit",), ("good",)])
    assert order[:2] == ["outer", "inner"]
    shop.work(tasks=tasks)
    assert [value_of(act, id) for id in (good, act.enqueue("one"))] == ["r7 good", "r7 one"]
    assert "bad" in failure_of(act, failing) and "no commit" in failure_of(act, commit)
    with pytest.raises(RequestError):
        act.enqueue("x" * 1_200_000)
    with pytest.raises(RequestError):
        tasks.enqueue_many(act, [("x" * 1_200_000,)])
    assert shop.mesh.counts(shop.results).waiting == 6


def test_an_old_worker_leaves_new_tasks_and_arguments_alone(shop, quick, caplog):
    shop.task(name="send", max_attempts=1)(lambda to: None)
    new = shop.release()
    send = new.task(name="send", max_attempts=1, result=True)(lambda to, copy=False: current_call().attempt)
    fresh = new.task(name="fresh", max_attempts=1, result=True)(lambda: current_call().attempt)
    stop = shop.work()
    ids = {send: send.enqueue("ann", copy=True), fresh: fresh.enqueue()}
    assert value_of(send, send.enqueue("bob")) is None  # Only the message asks the old worker for a result.
    wait(lambda: caplog.text.count("it is unknown") > 1 and caplog.text.count("do not fit") > 1)
    stop()
    shop.work(tasks=new)
    assert [value_of(task, id) for task, id in ids.items()] == [1, 1]


def test_a_task_that_stays_unknown_fails(shop, monkeypatch):
    monkeypatch.setattr("nsqmesh._tasks._attempt._DEPLOY_TIME", -60)
    shop.mesh.change_policy(shop.topic, {"max-attempts": 1})
    shop.task(name="known")(asyncio.sleep)
    gone = shop.release().task(name="gone", result=True)(repr)
    shop.work()
    assert "no task is named 'gone'" in failure_of(gone, gone.enqueue(1))


def test_tasks_without_results_go_on_while_the_results_are_down(shop, monkeypatch):
    looks, ran = [], []

    def fail(_, topic, id):
        looks.append(id)
        raise RequestError("no majority", code="NO_QUORUM", status=503)

    monkeypatch.setattr("nsqmesh._tasks._attempt._POSTPONEMENT", 3600)
    kept = shop.task(name="kept", result=True)(lambda: ran.append("kept"))
    ids = shop.tasks.enqueue_many(kept, [()] * 5)
    shop.task(name="plain")(lambda: ran.append("plain")).enqueue()
    monkeypatch.setattr(Client, "_find_briefly", fail)
    shop.work()
    wait(lambda: ran and shop.mesh.counts(shop.topic, "tasks").delayed == 5)
    assert ran == ["plain"] and len(set(looks) & set(ids)) == 1


def test_a_worker_gives_the_queue_of_django_no_second_channel(shop, node):
    node.request("POST", f"/topic/create?topic={shop.topic}")
    node.request("POST", f"/channel/create?topic={shop.topic}&channel=django")
    shop.task(name="show")(repr)
    with pytest.raises(ValueError, match='channel="django"'):
        shop.work()
    node.request("POST", f"/channel/create?topic={shop.topic}&channel=tasks")
    shop.work()


def test_the_last_release_runs_tasks_but_refuses_results_and_unique_calls(tmp_path):
    with start_node(tmp_path, program=LAST_RELEASE) as node, Shop(node.address) as shop:
        ran = []
        shop.task(name="plain")(lambda: ran.append(1)).enqueue()
        shop.work()
        wait(lambda: ran)
        for name, options in ("kept", {"result": True}), ("once", {"queue": UNIQUE}):
            with pytest.raises(RequestError, match=r"needs nsqmesh 1\.3"):
                shop.task(name=name, **options)(repr).enqueue(1)
        assert not re.search(b"nsqmesh-(results|unique)", node.request("GET", "/stats")[1])


def test_a_token_that_may_only_publish_enqueues_a_call_with_a_result(tmp_path):
    command = [PROGRAM, "user", "create", f"--file={tmp_path}/users", "--token", "web", "--publish=shop*"]
    token = subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()
    flags = f"--auth-file={tmp_path}/users", "--auth-clients"
    with start_node(tmp_path, *flags) as node, Shop(node.address) as shop:
        tasks = shop.release(shop.enter_context(Client(node.address, token=token)))
        tasks.task(name="show", result=True)(repr).enqueue(1)
        with pytest.raises(RequestError, match=shop.results):
            shop.work(tasks=tasks)


@pytest.fixture
def offline(refusing):
    return Tasks("shop", Client(refusing, retry_for=0))


def test_a_test_lists_and_performs_calls_without_a_node(offline):
    @offline.task(result=True, queue=UNIQUE)
    async def add(a, b):
        await mail.aenqueue(current_call().id)
        return a + b

    @offline.task(name="mail", max_attempts=2, result=True)
    def mail(id):
        raise OSError("closed")

    async def serve():
        async with offline.work():
            return await add.aenqueue(1, b=2)

    with offline.capture() as calls, ThreadPoolExecutor() as pool:
        id = asyncio.run(serve())
        assert pool.submit(add.enqueue, 1, 2).result() == id
        assert [(call.task, call.args, call.kwargs) for call in calls] == [(add.name, [1], {"b": 2})]
        offline.perform(calls.pop())
        [call] = calls
        assert (add.result(id, timeout=0), call.args) == (3, [id]) and add.enqueue(1, 2) != id
        with pytest.raises(OSError, match="closed"):
            offline.perform(call)
        with pytest.raises(TimeoutError):
            mail.result(call.id, timeout=0)
        with pytest.raises(OSError, match="closed"):
            asyncio.run(offline.aperform(call, attempt=2))
        assert "closed" in failure_of(mail, call.id)
    with pytest.raises(RequestError):
        add.enqueue(1, 2)
    with pytest.raises(LookupError):
        offline.perform(call)


def test_a_captured_call_can_be_postponed_and_cancelled(offline):
    @offline.task(result=True, max_attempts=1)
    def later():
        raise Postpone(5)

    with offline.capture() as calls:
        id = later.enqueue()
        with pytest.raises(Postpone):
            offline.perform(call := calls[0])
        assert [later.cancel(id), later.cancel(id), calls] == ["cancelled", "unknown", []]
        assert "was cancelled" in failure_of(later, id)
        with pytest.raises(LookupError):
            offline.perform(call)


def circle():
    (items := []).append(items)
    return items


@pytest.mark.parametrize(
    "value",
    [datetime.now(UTC), (1,), {1: 2}, {"a": [float("nan")]}, b"", HTTPStatus.OK, Counter("a"), circle()],
    ids=lambda value: type(value).__name__,
)
def test_a_value_that_json_would_change_is_refused(offline, value):
    with pytest.raises(TypeError, match="JSON"):
        offline.task(name="show")(repr).enqueue(value)


def test_mistakes_are_refused_at_once(offline):
    task = offline.task(wait)
    assert (task.name, task(lambda: 17)) == ("harness.wait", 17)
    script = {"__name__": "__main__"}
    exec("def main(): pass", script)
    for kind, words, mistake in [
        (TypeError, "argument", task.enqueue),
        (ValueError, "two tasks", lambda: offline.task(wait)),
        (ValueError, "main script", lambda: offline.task(script["main"])),
        (TypeError, "write name=", lambda: offline.task("name")),
        (TypeError, "generator", lambda: offline.task(lambda: (yield))),
        (ValueError, "at most 64", lambda: offline.task(queue="a b")),
        (ValueError, "max_retry_delay needs", lambda: offline.task(max_retry_delay=5)),
        (ValueError, "time_limit", lambda: offline.task(time_limit=0)),
        (ValueError, "prefix", lambda: Tasks("a" * 49)),
        (TypeError, "mesh must be", lambda: Tasks("shop", "mq1:4151")),
        (TypeError, "tuple", lambda: offline.enqueue_many(task, [1])),
        (ValueError, "delay", lambda: offline.enqueue_many(task.using(delay=1), [(1,)])),
        (TypeError, "none of these", lambda: Tasks("other").enqueue_many(task, [])),
    ]:
        with pytest.raises(kind, match=words):
            mistake()
