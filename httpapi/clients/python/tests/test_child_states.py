"""Real children without a node, so these tests are quick. The children import their handler from here."""

import pickle
import sys
import time
from contextlib import suppress

import pytest

from nsqmesh import Job, _process
from nsqmesh._delivery import Delivery
from nsqmesh._link import Greeting
from nsqmesh._log_relay import log_settings


def handle(job):
    while job.body == b"obeys" and not job.interrupted:
        time.sleep(0.01)
    while job.body == b"skips" and not job.lost:
        time.sleep(0.01)
    if job.body == b"sleeps":
        time.sleep(50)
    while job.body == b"resists":
        with suppress(KeyboardInterrupt):
            time.sleep(50)


@pytest.fixture
def child():
    end = time.monotonic() + 50
    process = _process.Process(_process.command_for_children(), lambda: time.monotonic() > end)
    try:
        assert process.state == "starting"
        process.greet(Greeting(list(sys.argv), pickle.dumps(handle), log_settings(), False))
        yield process
    finally:
        process.kill()
    assert process.state == "gone"


def running(body):
    delivery = Delivery(Job(body), "receipt", time.monotonic())
    delivery.begin()
    return delivery


@pytest.mark.parametrize(
    ("body", "raise_after", "kill_after", "state"),
    [("obeys", 50, 50, "idle"), ("sleeps", 0.5, 50, "gone"), ("resists", 0.5, 0.1, "gone")],
)
def test_an_interrupted_child_is_kept_only_if_it_obeys(
    child, monkeypatch, body, raise_after, kill_after, state
):
    monkeypatch.setattr(_process, "_RAISE_AFTER", raise_after)
    monkeypatch.setattr(_process, "_KILL_AFTER", kill_after)
    delivery = running(body)
    delivery.advance("limit")
    child.run(delivery, pytest.fail)
    assert child.state == state


def test_the_parent_learns_that_a_child_has_read_the_loss_of_its_job(child):
    delivery = running("skips")
    delivery.lose()
    assert child.run(delivery, pytest.fail) is None
    assert delivery.job._has_told_loss
    assert child.state == "idle"
