import asyncio
import json
import threading
from contextlib import nullcontext
from pathlib import Path

import pytest
from harness import LAST_RELEASE, Queue, raising, start_node, wait

from nsqmesh import AsyncClient, Client, Counts, Reject, RequestError

CHANGES = {
    "/api/v1/queue/pause": lambda mesh, topic: mesh.pause(topic, "c"),
    "/api/v1/queue/resume": lambda mesh, topic: mesh.resume(topic, "c"),
    "/api/v1/queue/drop-waiting": lambda mesh, topic: mesh.drop_waiting(topic, "c"),
    "/api/v1/queue/send-back": lambda mesh, topic: mesh.send_back(topic),
    "/policy/change": lambda mesh, topic: mesh.change_policy(topic, {"max-attempts": 1}),
}


class Awaiting:
    """Gives an AsyncClient the calls of a Client."""

    def __init__(self, address):
        self.address = address

    def __getattr__(self, name):
        async def call(*args, **options):
            async with AsyncClient(self.address, timeout=600) as client:
                return await getattr(client, name)(*args, **options)

        return lambda *args, **options: asyncio.run(call(*args, **options))


@pytest.fixture(params=["threads", "asyncio"])
def either(request, node, mesh):
    return mesh if request.param == "threads" else Awaiting(node.address)


def incomplete(status):
    return lambda exchange: exchange.respond(status, b'{"message":"INCOMPLETE: a node is silent"}')


def policy_of(queue):
    rules = queue.call("GET", "/policy")["rules"]
    return {name: value for rule in rules for name, value in rule["policy"].items()}


def test_jobs_are_counted_listed_and_dropped_by_their_state(either, mesh, queue):
    def texts(state):
        return sorted(job.text for job in either.jobs(queue.topic, "c", state=state))

    queue.put("running")
    queue.next_attempt()
    queue.put("first", "second")
    mesh.publish(queue.topic, "later", delay=3000)
    assert either.counts(queue.topic, "c") == Counts(waiting=2, delayed=1, running=1)
    assert [*map(texts, ["waiting", "delayed", "running"])] == [["first", "second"], ["later"], ["running"]]
    assert either.drop_waiting(queue.topic, "c") == 2
    assert either.counts(queue.topic, "c") == Counts(delayed=1, running=1)


def test_a_channel_is_paused_and_resumed(either, queue):
    either.pause(queue.topic, "c")
    assert queue.stats()["paused"] and either.counts(queue.topic, "c").paused
    either.resume(queue.topic, "c")
    assert not queue.stats()["paused"]


def test_dead_letters_are_sent_back(either, mesh, queue):
    dead = f"{queue.topic}_dead"
    either.change_policy(queue.topic, {"dead-letter-topic": dead})
    queue.put("a", "b")
    worker = mesh.work(queue.topic, "c", raising(Reject("no")))
    wait(lambda: either.counts(dead).waiting == 2)
    worker.stop()
    assert either.send_back(dead) == 2
    assert (either.counts(dead).waiting, either.counts(queue.topic, "c").waiting) == (0, 2)


def test_a_queue_counts_lists_and_sends_back_only_its_own_letters(either, mesh, queue):
    other = f"{queue.topic}_other"
    queue.put("a", "b")
    mesh.publish(other, "not ours")
    workers = [mesh.work(topic, "c", raising(Reject("no such order"))) for topic in (queue.topic, other)]
    wait(lambda: (either.count_letters(queue.topic, "c"), either.count_letters(other, "c")) == (2, 1))
    for worker in workers:
        worker.stop()
    letters = either.jobs(queue.topic, "c", state="dead")
    assert sorted((job.text, job.attempts) for job in letters) == [("a", 1), ("b", 1)]
    assert all("no such order" in job.error for job in letters)
    assert either.send_back(queue.topic, "c") == 2
    assert (either.count_letters(queue.topic, "c"), either.count_letters(other, "c")) == (0, 1)
    assert [job.error for job in either.jobs(queue.topic, "c")] == ["", ""]


@pytest.mark.parametrize(("limit", "expected"), [(0, 0), (7, 7), (1200, 1200), (5000, 1500)])
def test_a_list_takes_as_many_pages_as_it_needs(mesh, queue, limit, expected):
    queue.put(*map(str, range(1500)))
    texts = [job.text for job in mesh.jobs(queue.topic, "c", limit=limit)]
    assert len(texts) == len(set(texts)) == expected


@pytest.mark.parametrize("moves", [3, 4])
def test_a_list_begins_again_if_its_jobs_have_moved(proxied, proxy, queue, moves):
    route, refusals = "/api/v1/queue/jobs", [incomplete(503)] * moves

    def serve(exchange):
        proxy.faults[route] = serve
        refusals.pop()(exchange) if "next" in exchange.query and refusals else exchange.pass_on()

    proxy.faults[route] = serve
    queue.put(*map(str, range(1001)))
    with pytest.raises(RequestError, match="INCOMPLETE") if moves > 3 else nullcontext():
        texts = [job.text for job in proxied.jobs(queue.topic, "c", limit=2000)]
        assert len(texts) == len(set(texts)) == 1001
    assert sum("next" not in exchange.query for exchange in proxy.requests(route)) == 4


def test_mistakes_are_refused_at_once(proxied, proxy, queue):
    with pytest.raises(RequestError) as raised:
        proxied.counts(queue.topic, "misspelt")
    assert (raised.value.code, len(proxy.seen)) == ("CHANNEL_NOT_FOUND", 1)
    assert "upgrade" not in str(raised.value)
    with pytest.raises(ValueError, match="limit"):
        proxied.jobs(queue.topic, "c", limit=-1)
    with pytest.raises(TypeError, match="settings"):
        proxied.change_policy(queue.topic, ["ab"])


def test_a_policy_keeps_its_other_settings(mesh, queue):
    queue.set_policy({"max-depth": "900", "max-defer": "48h"})
    mesh.change_policy(queue.topic, {"max-attempts": 5, "max-defer": None})
    assert policy_of(queue) == {"max-attempts": "5", "max-depth": "900"}


def test_a_missing_policy_is_not_taken_for_a_wrong_port(mesh, queue):
    with pytest.raises(RequestError, match="no such policy") as raised:
        mesh.change_policy(f"{queue.topic}.none", {"unique": None})
    assert (raised.value.code, raised.value.unconfirmed) == ("POLICY_NOT_FOUND", False)


def test_a_policy_that_costs_jobs_is_logged(mesh, queue, caplog):
    queue.put(*"abc")
    mesh.change_policy(queue.topic, {"max-depth": 1, "when-full": "drop-oldest"})
    assert f"the policy for {queue.topic} has changed: " in caplog.text


@pytest.mark.parametrize("route", CHANGES)
@pytest.mark.parametrize("fault", [incomplete(502), lambda exchange: exchange.lose_response()])
def test_a_change_in_doubt_is_not_sent_again(proxied, proxy, queue, route, fault):
    proxy.faults[route] = fault
    with pytest.raises(RequestError, match="may have taken effect") as raised:
        CHANGES[route](proxied, queue.topic)
    assert raised.value.unconfirmed
    assert len(proxy.requests(route)) == 1


def test_a_change_that_has_not_begun_is_sent_again(proxied, proxy, queue):
    queue.put("a")
    proxy.faults["/api/v1/queue/drop-waiting"] = incomplete(503)
    assert proxied.drop_waiting(queue.topic, "c") == 1


def test_a_change_goes_to_a_node_that_works(node, proxy, queue):
    proxy.faults["/info"] = proxy.faults["/api/v1/queue/pause"] = lambda exchange: exchange.respond(504, b"")
    with Client([proxy.address, node.address], timeout=600) as mesh:
        mesh.pause(queue.topic, "c")
    assert queue.stats()["paused"]


def test_neither_a_read_nor_an_unsent_change_is_in_doubt(proxy, queue):
    proxy.faults["/info"] = proxy.faults["/api/v1/queue/counts"] = lambda exchange: exchange.lose_response()
    with Client(proxy.address, timeout=600, retry_for=0) as mesh:
        for call, text in (mesh.counts, "counts"), (mesh.pause, "pause was not sent"):
            with pytest.raises(RequestError, match=text) as raised:
                call(queue.topic, "c")
            assert not raised.value.unconfirmed


def test_a_change_that_is_cancelled_before_its_try_is_not_sent(proxy, queue):
    arrived, cancelled = threading.Event(), threading.Event()

    def hold(exchange):
        arrived.set()
        cancelled.wait()
        exchange.respond(200, json.dumps({"version": "1"}).encode())

    async def main():
        async with AsyncClient(proxy.address, timeout=600) as mesh:
            call = asyncio.create_task(mesh.pause(queue.topic, "c"))
            await asyncio.to_thread(arrived.wait)
            call.cancel()
            cancelled.set()

    proxy.faults["/info"] = hold
    asyncio.run(main())
    assert not proxy.requests("/api/v1/queue/pause")


@pytest.mark.parametrize("verb", ["counts", "jobs", "pause", "resume", "drop-waiting", "send-back"])
def test_a_node_without_these_routes_is_to_be_upgraded(proxied, proxy, verb):
    proxy.faults[f"/api/v1/queue/{verb}"] = lambda exchange: exchange.respond(404, b'{"message":"NOT_FOUND"}')
    with pytest.raises(RequestError, match=r"does not serve") as raised:
        getattr(proxied, verb.replace("-", "_"))("jobs", "c")
    assert not raised.value.unconfirmed


def test_a_node_of_the_last_release_manages_a_queue(tmp_path):
    with start_node(tmp_path, program=LAST_RELEASE) as node, Client(node.address, timeout=600) as mesh:
        queue = Queue(node, "jobs")
        queue.put("a", "b")
        mesh.pause("jobs", "c")
        assert mesh.counts("jobs", "c") == Counts(waiting=2, delayed=0, running=0, paused=True)
        assert mesh.drop_waiting("jobs", "c") == 2
        mesh.change_policy("jobs", {"max-attempts": 5})
        assert policy_of(queue) == {"max-attempts": "5"}


def test_the_admin_page_of_the_manual_works(mesh, queue):
    page = (Path(__file__).parents[4] / "docs/queues.md").read_text()
    names = {"mesh": mesh}
    for block in page.split("```python\n")[1:]:
        exec(block.partition("```")[0].replace('"replicas": 3', '"durability": "disk"'), names)
    failing = mesh.work("mail", "send", raising(Reject("no")))
    mesh.publish("mail", "bad")
    wait(lambda: names["overview"]()["dead"] == 1)
    failing.stop()
    for name in "pause", "retry-dead":
        assert names["act"](name) == ("done", 200)
    assert names["overview"]() == {"waiting": 1, "delayed": 0, "running": 0, "paused": True, "dead": 0}
    for name in "clear", "resume":
        assert names["act"](name) == ("done", 200)
    assert mesh.counts("mail", "send") == Counts()
