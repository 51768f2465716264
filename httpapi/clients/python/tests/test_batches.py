"""The attempts of a busy worker share the requests that write their records."""

import os
import threading
import warnings
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import PATIENCE, wait

from nsqmesh import RequestError
from nsqmesh._tasks import _batches


class Mesh:
    """Holds the write of b"first" until `release` is set, and raises what `errors` has for a request."""

    def __init__(self):
        self.requests, self.errors, self.release = [], {}, threading.Event()
        self.batches, self.pool = _batches.Batches(self), ThreadPoolExecutor(8)

    def publish(self, topic, body):
        self.publish_many(topic, [body])

    def publish_many(self, topic, bodies):
        self.requests.append(request := f"{topic}:{b' '.join(bodies).decode()}")
        assert request != "t:first" or self.release.wait(PATIENCE)
        if error := self.errors.get(request):
            raise error

    def write_behind_first(self, *requests):
        """Return the error of each write, or None."""
        writes = []
        for topic, body in (request.encode().split(b":") for request in requests):
            writes.append(self.pool.submit(self.batches.publish, topic.decode(), body))
            wait(lambda body=body: self.batches._open and body in self.batches._open.bodies)
        self.release.set()
        return [write.exception(PATIENCE) for write in writes]


@pytest.fixture
def held(monkeypatch):
    monkeypatch.setattr(_batches, "_PATIENCE", PATIENCE)
    mesh = Mesh()
    with mesh.pool:
        mesh.pool.submit(mesh.batches.publish, "t", b"first")
        wait(lambda: mesh.requests)
        yield mesh
        mesh.release.set()


def test_writes_share_a_request_if_they_have_one_topic_and_fit(held, monkeypatch):
    monkeypatch.setattr(_batches, "_FULL_BYTES", 2)
    assert held.write_behind_first("t:a", "t:b", "t:c", "u:d") == [None] * 4
    assert sorted(held.requests) == ["t:a b", "t:c", "t:first", "u:d"]


@pytest.mark.parametrize("status", [413, 429])
def test_no_write_is_refused_because_of_another(held, status):
    held.errors = dict.fromkeys(["t:a b", "t:a", "u:c"], RequestError("refused", status=status))
    errors = held.write_behind_first("t:a", "t:b", "u:c")
    assert [error and error.status for error in errors] == [status, None, status]
    assert sorted(held.requests) == ["t:a", "t:a b", "t:b", "t:first", "u:c"]


def test_an_outage_fails_all_writes_of_a_request_without_a_further_wait(held):
    held.errors["t:a b"] = RequestError("down", code="NO_QUORUM", status=503, unconfirmed=True)
    errors = held.write_behind_first("t:a", "t:b")
    assert [(str(error), vars(error)) for error in errors] == [("down", vars(held.errors["t:a b"]))] * 2
    assert len(held.requests) == 2


def test_a_write_goes_alone_if_the_thread_that_sends_it_is_interrupted(held):
    held.errors["t:a b"] = interruption = KeyboardInterrupt()
    assert held.write_behind_first("t:a", "t:b") == [interruption, None]
    assert held.requests[-1] == "t:b"


def test_a_request_that_hangs_holds_up_no_later_write(held, monkeypatch):
    monkeypatch.setattr(_batches, "_PATIENCE", 0.01)
    held.pool.submit(held.batches.publish, "t", b"a").result(PATIENCE / 2)


def test_a_forked_child_joins_no_write_of_its_parent(held):
    held.pool.submit(held.batches.publish, "t", b"a")
    wait(lambda: held.batches._open)
    with warnings.catch_warnings(action="ignore"):
        child = os.fork()
    if child == 0:
        try:
            writer = threading.Thread(target=held.batches.publish, args=("t", b"b"))
            writer.start()
            writer.join(PATIENCE / 2)
        finally:
            os._exit(held.requests[-1] != "t:b")
    assert os.waitpid(child, 0)[1] == 0
