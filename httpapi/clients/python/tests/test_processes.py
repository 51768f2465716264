"""Jobs in child processes."""

# ruff: noqa: F811

import asyncio
import os
import signal
import sys
import threading

import handlers
import pytest
from children import is_alive, limit_once_ready, notes, run_worker  # noqa: F401
from harness import PATIENCE, Exchange, wait

from nsqmesh import AsyncClient, _process, _processes

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")


def test_a_job_arrives_whole_and_its_child_is_kept(node, queue, notes):
    async def main():
        async with AsyncClient(node.address, timeout=600) as mesh:
            await mesh.work(queue.topic, "c", handlers.size, processes=1)
            for _ in range(2):
                await mesh.publish(queue.topic, b"\xff" * 1_000_000)
            await asyncio.to_thread(queue.await_count, "finish", 2)

    queue.set_policy({"max-attempts": "1"})
    asyncio.run(main())
    assert [(size, len(id), *rest) for size, id, *rest in notes("size")] == [
        ("1000000", 16, "True", "UTC")
    ] * 2
    assert notes.pids("exited") == notes.pids("children") != [os.getpid()]


@pytest.mark.parametrize(
    ("name", "route", "argument"),
    [
        ("retry", "/fail", ("delay", "600000ms")),
        ("reject", "/reject", ("error", "bad address")),
        ("postpone", "/postpone", ("delay", "600000ms")),
    ],
)
def test_an_exception_keeps_its_meaning(proxied, proxy, queue, name, route, argument):
    queue.put(name)
    proxied.work(queue.topic, "c", handlers.handle, processes=1)
    assert argument in wait(lambda: proxy.requests(route))[0].query.items()


def test_the_parent_logs_an_exception_that_cannot_be_pickled(mesh, queue, notes, caplog):
    queue.put("awkward", "forks_and_returns", "good")
    mesh.work(queue.topic, "c", handlers.handle, processes=1)
    queue.await_count("finish", 2)
    assert queue.await_error()["error"].startswith("SystemExit: 3; then Awkward: gateway said 502")
    assert caplog.text.count("handlers.Awkward: gateway said 502") == 1
    assert "raise Awkward(502" in caplog.text and "sys.exit(3)" in caplog.text
    assert len(notes("children")) == 1


@pytest.mark.parametrize(
    ("name", "fate", "has_stack"),
    [
        ("segfault", "was ended by SIGSEGV", True),
        ("killed", "was ended by SIGKILL, perhaps for lack of memory", False),
        ("exits", "has exited with status 0", False),
        ("forks_and_aborts", "was ended by SIGABRT", True),
    ],
)
def test_a_crash_fails_only_its_own_job(mesh, queue, notes, name, fate, has_stack):
    mesh.work(queue.topic, "c", handlers.handle, processes=2)
    queue.put("waits")
    wait(lambda: notes("ready"))
    queue.put(name, "good")
    assert queue.await_error()["error"].startswith(f"ChildProcessError: the handler's process {fate}")
    assert not any(map(is_alive, notes.pids("spawned")))
    assert not has_stack or f"in {name}" in queue.await_trace()
    notes.touch("release")
    queue.await_count("finish", 2)
    assert [len(notes(one)) for one in ("waits", "good")] == [1, 1]


@pytest.mark.parametrize(
    ("name", "end"),
    [
        ("unwinds", "by KeyboardInterrupt"),
        ("swallows", "by KeyboardInterrupt"),
        ("holds_the_lock", "by KeyboardInterrupt"),
        ("runs_in_c", "killed"),
    ],
)
def test_the_limit_ends_a_job_and_its_programs_before_the_answer(
    proxied, proxy, queue, notes, limit_once_ready, monkeypatch, name, end
):
    survivors = []

    def look(exchange):
        survivors.extend(filter(is_alive, notes.pids(name, "spawned")))
        exchange.pass_on()

    monkeypatch.setattr(_process, "_RAISE_AFTER", 0.1)
    monkeypatch.setattr(_process, "_KILL_AFTER", 2 if end == "killed" else PATIENCE)
    proxy.faults["/fail"] = look
    queue.put(name, "good")
    proxied.work(queue.topic, "c", handlers.handle, processes=1, time_limit=1)
    assert "time limit of 1 s" in queue.await_error()["error"]
    assert f"in {name}" in queue.await_trace() and end in queue.await_trace()
    queue.await_count("finish", 1)
    assert (survivors, bool(notes("unwound"))) == ([], name == "unwinds")


def test_a_job_that_obeys_the_limit_keeps_its_process(mesh, queue, notes, limit_once_ready, monkeypatch):
    monkeypatch.setattr(_process, "_RAISE_AFTER", PATIENCE)
    queue.put("obeys", "good")
    mesh.work(queue.topic, "c", handlers.handle, processes=1, time_limit=1)
    queue.await_count("finish", 1)
    assert "time limit" in queue.await_error()["error"] and "in obeys" in queue.await_trace()
    assert len(notes("children")) == 1


def test_a_job_that_obeys_the_limit_leaves_no_program(
    proxied, proxy, queue, notes, limit_once_ready, monkeypatch
):
    survivors = []

    def look(exchange):
        survivors.extend(filter(is_alive, notes.pids("spawned")))
        exchange.pass_on()

    monkeypatch.setattr(_process, "_RAISE_AFTER", PATIENCE)
    proxy.faults["/fail"] = look
    queue.put("leaves_a_program", "good")
    proxied.work(queue.topic, "c", handlers.handle, processes=1, time_limit=1)
    queue.await_count("finish", 1)
    assert (survivors, len(notes("spawned")), len(notes("children"))) == ([], 1, 2)


def test_a_return_after_seeing_the_limit_fails_and_leaves_no_program(
    mesh, queue, notes, limit_once_ready, monkeypatch
):
    monkeypatch.setattr(_process, "_RAISE_AFTER", PATIENCE)
    queue.put("quits")
    mesh.work(queue.topic, "c", handlers.handle, processes=1, time_limit=1)
    assert "time limit" in queue.await_error()["error"]
    assert not (queue.count("finish") or is_alive(notes.pids("spawned")[0]))


def test_a_stop_finishes_only_the_job_that_has_not_seen_it(mesh, queue, notes, monkeypatch):
    monkeypatch.setattr("nsqmesh._worker._INTERRUPT_GRACE", PATIENCE)
    monkeypatch.setattr(_process, "_RAISE_AFTER", PATIENCE)
    queue.put("quits", "never_asks")
    mesh.work(queue.topic, "c", handlers.handle, processes=2, stop_timeout=0)
    wait(lambda: len(notes("ready")) == 2)
    mesh.close()
    assert (queue.count("finish"), queue.count("postpone"), queue.next_attempt()) == (1, 1, 1)


def test_a_child_has_all_x_options_and_is_the_first_victim_of_the_kernel(mesh, queue, notes, monkeypatch):
    monkeypatch.setitem(sys._xoptions, "int_max_str_digits", "5000")
    queue.put("describes_itself")
    mesh.work(queue.topic, "c", handlers.handle, processes=1)
    assert wait(lambda: notes("itself")) == [["1000", "5000"]]


@pytest.mark.parametrize("is_marked", [True, False])
def test_a_frozen_program_starts_no_copies_of_itself(mesh, monkeypatch, is_marked):
    if is_marked:
        monkeypatch.setattr(sys, "frozen", True, raising=False)
    else:  # It has been started as a child, and runs its main script all the same.
        monkeypatch.setattr(sys, "argv", _process.command_for_children())
    with pytest.raises(ValueError, match="frozen program"):
        mesh.work("t", "c", handlers.handle, processes=1)


def test_gevent_would_find_one_thread_in_a_child(mesh, queue, notes):
    mesh.work(queue.topic, "c", handlers.handle, processes=1)
    assert notes("threads") == [["1"]]


def test_a_child_starts_no_worker_of_its_own(node, mesh, queue, notes, monkeypatch):
    monkeypatch.setenv("NSQMESH_ADDRESS", node.address)
    notes.touch("starts a worker")
    with pytest.raises(ChildProcessError, match="starts a worker when it is imported"):
        mesh.work(queue.topic, "c", handlers.handle, processes=1)


def test_a_stop_gives_back_the_jobs_that_it_has_ended(mesh, queue, notes, monkeypatch):
    monkeypatch.setattr("nsqmesh._worker._INTERRUPT_GRACE", PATIENCE)
    queue.put("obeys", "swallows", "runs_in_c")
    mesh.work(queue.topic, "c", handlers.handle, processes=3, stop_timeout=0)
    wait(lambda: len(notes("ready")) == 3)
    mesh.close()
    assert (queue.count("postpone"), queue.count("finish"), queue.next_attempt()) == (3, 0, 1)
    assert not any(map(is_alive, notes.pids("children", "spawned")))


def test_a_child_outlasts_the_signal_of_a_stop(queue, notes):
    queue.put("waits")
    with run_worker(queue, "processes=1") as worker:
        wait(lambda: notes("ready"))
        os.kill(notes.pids("children")[0], signal.SIGTERM)
        notes.touch("release")
        queue.await_count("finish", 1)
        queue.await_poll()
        worker.terminate()
        assert worker.wait(PATIENCE) == 0


def test_no_child_outlives_its_parent_even_if_that_has_forked(queue, notes):
    before = (
        "import os, signal, sys, warnings; warnings.simplefilter('ignore')\n"
        "def fork(*_): print('forked') if os.fork() else (os.read(0, 1), os._exit(0))\n"
        "signal.signal(signal.SIGUSR1, fork)"
    )
    queue.put("runs_in_c")
    with run_worker(queue, "processes=2", before) as worker:
        wait(lambda: notes("ready"))
        worker.send_signal(signal.SIGUSR1)
        assert worker.stdout.readline() == "forked\n"
        worker.kill()
        wait(lambda: not any(map(is_alive, notes.pids("children", "spawned"))))


def test_a_return_after_reading_the_flag_fails_the_attempt(proxied, proxy, queue, notes):
    proxy.faults["/touch"] = lambda exchange: exchange.call_stale("ended")
    queue.put("skips")
    proxied.work(queue.topic, "c", handlers.handle, processes=1, msg_timeout=6)
    queue.await_count("finish", 1)
    assert [attempt for _, attempt in notes("skips")] == ["1", "2"]


@pytest.mark.parametrize(
    ("options", "jobs", "shares"),
    [
        ({"recycle_jobs": 2}, ["good"] * 5, [2, 2, 1]),
        ({"recycle_mb": 90}, ["good", "leaks", "good"], [2, 1]),
        ({}, ["good", "lacks_memory", "good"], [2, 1]),
    ],
)
def test_a_child_is_replaced_between_jobs(mesh, queue, notes, options, jobs, shares):
    descriptors = len(os.listdir("/proc/self/fd"))
    queue.put(*jobs)
    wait(lambda: queue.stats()["depth"] == len(jobs))
    mesh.work(queue.topic, "c", handlers.handle, processes=1, **options)
    queue.await_count("finish", len(jobs) - jobs.count("lacks_memory"))
    mesh.close()
    runs = notes.pids(*set(jobs))
    assert [runs.count(child) for child in notes.pids("children")] == shares
    assert notes.pids("exited") == notes.pids("children") and queue.count("postpone") == 0
    assert len(os.listdir("/proc/self/fd")) <= descriptors


@pytest.mark.parametrize("is_noticed", [True, False])
def test_the_death_of_an_idle_child_costs_no_attempt(proxied, proxy, queue, notes, monkeypatch, is_noticed):
    is_polling, has_died = threading.Event(), threading.Event()

    def hold(exchange):
        is_polling.set()
        has_died.wait(PATIENCE)
        Exchange.pass_on(exchange)

    proxied.work(queue.topic, "c", handlers.handle, processes=1)
    proxy.faults["/receive"] = hold
    assert is_polling.wait(PATIENCE)
    if is_noticed:
        notes.touch("broken")
    else:
        monkeypatch.setattr(_process.Process, "has_exited", lambda _: False)
    queue.put("good")
    os.kill(child := notes.pids("children")[0], signal.SIGKILL)
    wait(lambda: len(notes("children")) > 1 if is_noticed else not is_alive(child))
    has_died.set()
    queue.await_count("postpone", 1)
    (notes.folder / "broken").unlink(missing_ok=True)
    queue.await_count("finish", 1)
    assert notes("good")[0][1] == "1"


def test_a_child_that_cannot_start_fails_work_and_takes_no_job(mesh, queue, notes):
    notes.touch("broken")
    queue.put("good")
    with pytest.raises(ChildProcessError, match="ImportError: no module named pillow"):
        mesh.work(queue.topic, "c", handlers.handle, processes=2)
    assert (queue.count("postpone"), queue.next_attempt()) == (0, 1)


def test_a_broken_deploy_burns_no_backlog_and_ends_run(mesh, queue, notes, monkeypatch, caplog):
    monkeypatch.setattr(_processes, "_GIVE_UP_AFTER", 0)
    monkeypatch.setattr("nsqmesh._session._exit_after", lambda *_: None)
    mesh.work(queue.topic, "c", handlers.handle, processes=2, recycle_jobs=2)
    notes.touch("broken")
    queue.put(*["good"] * 10)
    with pytest.raises(ChildProcessError, match="pillow"):
        mesh.run()
    assert (queue.count("finish"), queue.count("postpone"), queue.count("requeue")) == (4, 0, 0)
    assert "cannot start" in caplog.text


def test_a_child_logs_as_its_parent_and_loses_no_line(queue):
    source = f"""
        sys.path.append({os.path.dirname(__file__)!r})
        import handlers, logging, time
        logging.basicConfig(level="INFO", format="own %(message)s", stream=sys.stdout)
        logging.getLogger("noisy").setLevel("WARNING")
        logging.getLogger("shop").addFilter(lambda _: not time.sleep(1))  # The close must wait for this line.
        with Client() as mesh:
            mesh.work(TOPIC, "c", handlers.handle, processes=1)
            sys.stdin.read()
    """
    queue.put("logs")
    with queue.run_program(source) as worker:
        wait(lambda: queue.count("requeue"))
        text, _ = worker.communicate()
    about_the_exit = ("own job ", "ChildProcessError")
    lines = {line for line in text.splitlines() if not line.startswith(about_the_exit)}
    assert lines == {"own billed", "printed"}


def test_children_keep_the_release_that_a_link_named_at_the_start(mesh, queue, notes, monkeypatch):
    for release in "old", "new":
        (notes.folder / release).mkdir()
        source = f"import handlers\ndef handle(_): handlers.note('ran', {release!r})"
        (notes.folder / release / "linked.py").write_text(source)
    (link := notes.folder / "current").symlink_to("old")
    monkeypatch.syspath_prepend(link)
    mesh.work(queue.topic, "c", __import__("linked").handle, processes=1, recycle_jobs=1)
    link.unlink()
    link.symlink_to("new")
    queue.put("x", "y")
    queue.await_count("finish", 2)
    assert notes("ran") == [["old"]] * 2


async def later(_):
    pass


@pytest.mark.parametrize(
    ("handler", "options", "error", "words"),
    [
        (lambda _: None, {"processes": 1}, TypeError, "import from a module"),
        (later, {"processes": 1}, TypeError, "asyncio.run"),
        (handlers.awaitable, {"processes": 1}, TypeError, "generator"),
        (handlers.good, {"processes": True}, ValueError, "processes must be a whole number"),
        (handlers.good, {"processes": 1, "recycle_mb": 0}, ValueError, "recycle_mb must be"),
        (handlers.good, {"processes": 2, "concurrency": 2}, ValueError, "not both"),
        (handlers.good, {"recycle_jobs": 5}, ValueError, "needs processes"),
    ],
)
def test_wrong_options_are_refused(mesh, handler, options, error, words):
    with pytest.raises(error, match=words):
        mesh.work("t", "c", handler, **options)


@pytest.mark.parametrize(
    ("name", "words"), [("own", "Move it to another file"), ("selfish", "move that call")]
)
def test_a_handler_whose_import_would_repeat_the_program_is_refused(queue, notes, name, words):
    selfish = "import nsqmesh\ndef handle(_): pass\nnsqmesh.Client().work('t', 'c', handle, processes=1)"
    (notes.folder / "selfish.py").write_text(selfish)
    with queue.run_program(f"""
        def own(_): pass
        sys.path.append({str(notes.folder)!r})
        try:
            Client().work(TOPIC, "c", own, processes=1) if {name == "own"} else __import__("selfish")
        except (TypeError, ChildProcessError) as error:
            print(error)
    """) as process:
        assert words in process.stdout.readline()
