"""Nothing in a user's program may wedge a worker, or cost good jobs their attempts."""

import asyncio
import importlib.util
import logging
import sys
from datetime import timedelta

import pytest
from harness import raising, wait

import nsqmesh
from nsqmesh import AsyncClient, Client, Postpone, Reject, Retry


class Model:
    """Is awaitable and gives a model, as those of Tortoise ORM do."""

    def __init__(self, gives_itself):
        self.gives_itself = gives_itself

    def __await__(self):
        yield
        return self if self.gives_itself else Model(False)


@pytest.mark.parametrize("gives_itself", [True, False])
def test_a_handler_may_return_a_model_of_an_orm(node, queue, gives_itself):
    async def handler(_):
        return await Model(gives_itself)

    async def main():
        async with AsyncClient(node.address) as mesh:
            await mesh.work(queue.topic, "c", handler)
            await asyncio.to_thread(queue.await_count, "finish", 1)

    queue.put("x")
    asyncio.run(main())


@pytest.mark.parametrize("failure", [LookupError, SystemExit])
def test_logging_may_raise(node, queue, refusing, monkeypatch, capsys, failure):
    monkeypatch.setattr(logging.getLogger("nsqmesh"), "filters", [raising(failure("no request"))])
    queue.put("0", "0", "1")
    with Client([refusing, node.address], timeout=600) as mesh:
        mesh.work(queue.topic, "c", lambda job: 1 / job.json())
        queue.await_count("finish", 1)
        queue.await_count("requeue", 2)
    printed = capsys.readouterr().err
    assert all(part in printed for part in ("failed over", "ZeroDivisionError", "no request"))


class Slow(Retry):
    delay = timedelta(minutes=10)

    def __init__(self):
        pass


class Vague(Postpone):
    delay = "soon"

    def __init__(self):
        pass


class Hostile(Exception):
    def __getattribute__(self, name):
        raise KeyError(name)

    def __str__(self):
        raise SystemExit


def second_copy():
    spec = importlib.util.spec_from_file_location("vendored", nsqmesh.__file__)
    sys.modules["vendored"] = module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


CeleryReject = type("Reject", (Exception,), {"__module__": "celery.exceptions"})


@pytest.mark.parametrize(
    ("error", "route", "delay"),
    [
        (lambda: ExceptionGroup("tasks", [Reject("no")]), "/reject", None),
        (lambda: ExceptionGroup("", [ExceptionGroup("", [Postpone(9), Postpone(9)])]), "/postpone", "9000ms"),
        (lambda: ExceptionGroup("tasks", [Reject("no"), KeyError()]), "/fail", None),
        (Slow, "/fail", "600000ms"),
        (Vague, "/fail", None),
        (Hostile, "/fail", None),
        (lambda: Postpone(1e308), "/postpone", "3153600000000ms"),
        (lambda: second_copy().Postpone(9), "/postpone", "9000ms"),
        (lambda: second_copy().Reject(), "/reject", None),
        (CeleryReject, "/fail", None),
    ],
)
def test_each_exception_gets_its_job_an_answer(proxied, proxy, queue, monkeypatch, error, route, delay):
    monkeypatch.setattr(logging.getLogger("nsqmesh"), "disabled", True)  # pytest cannot print them all.
    queue.put("x")
    proxied.work(queue.topic, "c", raising(error()))
    assert wait(lambda: proxy.requests(route))[0].query.get("delay") == delay
    queue.await_count("in_flight", 0)


def test_a_number_as_the_only_argument_of_retry_warns(recwarn):
    assert Retry(503, delay=600).delay == 600
    assert not recwarn
    with pytest.warns(match="30 is Retry's reason"):
        assert Retry(30).delay is None


@pytest.mark.parametrize("route", ["/finish", "/touch"])
def test_a_malformed_response_ends_no_thread(proxied, proxy, queue, route):
    proxy.faults[route] = lambda exchange: exchange.respond(200, b'{"stale": [1]}')
    queue.put("x", "y")
    proxied.work(queue.topic, "c", lambda _: wait(lambda: proxy.requests("/touch")[1:]), msg_timeout=4)
    wait(lambda: len(proxy.requests("/finish")) >= 2)


def test_the_longest_durations_work(node, queue):
    jobs, longest = [], timedelta.max
    queue.put("x")
    with Client(node.address, timeout=longest, retry_for=longest) as mesh:
        mesh.work(
            queue.topic,
            "c",
            lambda job: jobs.append(job) or wait(mesh._session.closing.done),
            stop_timeout=longest,
            time_limit=longest,
        )
        wait(lambda: jobs)
    assert queue.count("finish") == 1


def test_a_task_factory_that_raises_costs_no_attempt(node, queue):
    def refuse(_loop, coroutine, **_):
        coroutine.close()
        raise RuntimeError("no tasks")

    async def handler(_):
        pass

    async def main():
        loop = asyncio.get_running_loop()
        async with AsyncClient(node.address) as mesh:
            loop.set_task_factory(refuse)
            await mesh.work(queue.topic, "c", handler)
            await asyncio.to_thread(wait, lambda: queue.count("postpone"))
            loop.set_task_factory(None)

    queue.put("x")
    asyncio.run(main())


def test_a_job_that_cannot_run_after_the_main_thread_waits_and_others_go_on(queue):
    queue.put("upload", "mail")
    with queue.run_program("""
        import concurrent.futures.thread, threading
        def handler(job):
            threading.main_thread().join()
            if job.text == "upload":
                concurrent.futures.ThreadPoolExecutor().submit(int)
        Client().work(TOPIC, "c", handler)
        threading.Thread(target=sys.stdin.read).start()
    """):
        queue.await_count("finish", 1)
        assert queue.count("postpone") >= 1
        assert not queue.call("GET", "/channel/errors")["errors"]


@pytest.mark.parametrize("end", ["asyncio.run(main())", "loop.run_until_complete(main()); loop.close()"])
def test_an_event_loop_that_ends_without_close_costs_no_attempt(queue, end):
    queue.put("x")
    with queue.run_program(f"""
        async def main():
            began = asyncio.Event()
            async def handler(_):
                began.set()
                await asyncio.sleep(600)
            await AsyncClient().work(TOPIC, "c", handler, stop_timeout=600)
            await began.wait()
        loop = asyncio.new_event_loop()
        {end}
    """) as process:
        assert (process.wait(), queue.next_attempt()) == (0, 1)


def test_a_handler_that_cancels_itself_fails(node, queue):
    async def handler(_):
        asyncio.current_task().cancel()
        await asyncio.sleep(0)

    async def main():
        async with AsyncClient(node.address) as mesh:
            await mesh.work(queue.topic, "c", handler)
            return await asyncio.to_thread(queue.await_error)

    queue.put("x")
    assert asyncio.run(main())["error"].startswith("CancelledError")


@pytest.mark.parametrize("is_stopped", [True, False])
def test_a_child_that_ends_by_the_signal_of_a_stop_costs_no_attempt(queue, is_stopped):
    queue.put("x")
    with queue.run_program(f"""
        import signal, subprocess, time
        def handler(_):
            while signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
                time.sleep(0.01)
            try:
                subprocess.run("kill $$", shell=True, check=True)
            finally:
                if {is_stopped}:
                    os.kill(os.getpid(), signal.SIGTERM)
        sys.modules["nsqmesh._endings"]._NOTICE_TIME = 3 if {is_stopped} else 0
        mesh = Client()
        mesh.work(TOPIC, "c", handler)
        mesh.run()
    """) as process:
        if is_stopped:
            assert (process.wait(), queue.count("postpone"), queue.next_attempt()) == (0, 1, 1)
        else:
            assert queue.await_error()["error"].startswith("CalledProcessError")


def test_a_job_that_a_signal_has_failed_goes_back_only_once_the_stop_has_begun(queue):
    queue.put("x")
    with queue.run_program("""
        import signal, time
        from nsqmesh._signals import stop_signals
        def handler(_):
            print("began")
            while not stop_signals.are_handled():
                time.sleep(0.01)
            os.kill(os.getpid(), signal.SIGTERM)
            while not stop_signals.have_come():
                time.sleep(0.01)
            raise KeyboardInterrupt
        sys.modules["nsqmesh._endings"]._NOTICE_TIME = 5
        mesh = Client()
        obey = mesh._session.obey_signal
        mesh._session.obey_signal = lambda: time.sleep(0.3) or obey()  # Its thread is slow to start.
        mesh.work(TOPIC, "c", handler)
        mesh.run()
    """) as process:
        assert (process.stdout.read(), process.wait(), queue.next_attempt()) == ("began\n", 0, 1)


def test_a_failure_that_stops_the_worker_still_costs_an_attempt(mesh, queue):
    def handler(_):
        mesh.close()
        raise KeyboardInterrupt

    queue.put("x")
    mesh.work(queue.topic, "c", handler)
    mesh.run()
    assert queue.await_error()["error"].startswith("KeyboardInterrupt")


GREEN = {
    "gevent": "from gevent import monkey; monkey.patch_all()",
    "eventlet": "import eventlet; eventlet.monkey_patch()",
}


@pytest.fixture(params=GREEN)
def patch(request):
    if not importlib.util.find_spec(request.param):
        pytest.skip(f"this Python has no {request.param}")
    return f"import warnings; warnings.simplefilter('ignore'); {GREEN[request.param]}"


def test_green_threads_stop_cleanly_and_show_where_a_handler_hangs(queue, patch):
    queue.put("hangs")
    source = """
        def call_partner(job):
            job.interrupted.wait()
            raise InterruptedError
        mesh = Client()
        mesh.work(TOPIC, "c", call_partner, time_limit=0.5)
        mesh.run()
        print("closed")
    """
    with queue.run_program(source, before=patch) as process:
        assert "in call_partner" in queue.await_trace().partition("TimeoutError")[0]
        queue.await_poll()
        process.terminate()
        assert (process.stdout.read(), process.wait()) == ("closed\n", 0)


def test_run_on_a_green_thread_leaves_the_signals_to_its_program(queue, patch):
    source = """
        import signal, threading, time
        mesh = Client()
        threading.Thread(target=mesh.run, daemon=True).start()
        while not mesh._session._runs:
            time.sleep(0.01)
        print(signal.getsignal(signal.SIGTERM) == signal.SIG_DFL)
    """
    with queue.run_program(source, before=patch) as process:
        assert process.stdout.readline() == "True\n"
