import asyncio
from datetime import UTC, date, datetime, time
from decimal import Decimal
from enum import Enum
from uuid import uuid4

import pytest
from harness import wait

from nsqmesh import AsyncClient, RequestError


class Colour(str, Enum):  # noqa: UP042 - Its str() differs from its value.
    RED = "red"


def test_find_gives_the_latest_job_with_an_id(node, mesh, queue):
    async def find(job_id):
        async with AsyncClient(node.address) as client:
            return await client.find(queue.topic, job_id)

    queue.set_policy({"replace": "/id"})
    assert mesh.find(queue.topic, "a&b") is None
    for percent in 40, 100:
        mesh.publish(queue.topic, {"id": "a&b", "percent": percent})
        assert mesh.find(queue.topic, "a&b").json()["percent"] == percent
    assert asyncio.run(find("a&b")).json()["percent"] == 100
    assert asyncio.run(find("other")) is None


@pytest.mark.parametrize(
    "job_id", [17, uuid4(), Decimal("12.50"), date(2030, 1, 2), time(3, 4), datetime.now(UTC), Colour.RED]
)
def test_publish_find_and_cancel_spell_an_id_alike(mesh, queue, job_id):
    queue.set_policy({"replace": "/id"})
    mesh.publish(queue.topic, {"id": job_id})
    assert mesh.find(queue.topic, job_id)
    assert mesh.cancel(queue.topic, job_id) == "cancelled"


def test_only_cancel_takes_the_str_of_any_id(mesh, queue):
    queue.set_policy({"replace": "/id"})
    key = object()
    mesh.publish(queue.topic, {"id": str(key)})
    with pytest.raises(TypeError):
        mesh.find(queue.topic, key)
    assert mesh.cancel(queue.topic, key) == "cancelled"


def test_find_at_a_node_of_the_first_release_says_to_upgrade(proxied, proxy):
    proxy.faults["/find"] = lambda exchange: exchange.respond(404, b'{"message":"NOT_FOUND"}')
    with pytest.raises(RequestError, match="does not serve"):
        proxied.find("t", "a")


def test_a_handler_can_tell_its_last_attempt(mesh, queue):
    jobs = []
    queue.set_policy({"max-attempts": "2", "retry-delay": "1ms"})
    queue.put("x")
    mesh.work(queue.topic, "c", lambda job: jobs.append(job) or 1 / 0)
    wait(lambda: len(jobs) == 2)
    assert [job.last_attempt for job in jobs] == [False, True]


def test_without_a_limit_no_attempt_is_the_last(mesh, queue):
    jobs = []
    queue.put("x")
    mesh.work(queue.topic, "c", jobs.append)
    assert not wait(lambda: jobs)[0].last_attempt
