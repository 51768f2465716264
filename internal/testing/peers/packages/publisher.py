"""Publishes for a while, and prints two readings of the process as JSON.

Each caller makes one call after another.

Usage: python3 publisher.py threads|asyncio|celery TCP_ADDRESS HTTP_URL CALLERS JOBS_IN_A_CALL SECONDS
"""

import asyncio
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from common import open_celery, orders, print_reading, publish_by_celery

from nsqmesh import AsyncClient, Client

library, address, url = sys.argv[1:4]
callers, size, seconds = int(sys.argv[4]), int(sys.argv[5]), float(sys.argv[6])
batch = orders(size)
durations = (seconds / 2, seconds)  # The first part warms up.


def run_threads(publish: Callable[[], object]) -> None:
    def call_until(end: float) -> int:
        jobs = 0
        while time.monotonic() < end:
            publish()
            jobs += size
        return jobs

    total = 0
    with ThreadPoolExecutor(callers) as pool:
        for duration in durations:
            total += sum(pool.map(call_until, [time.monotonic() + duration] * callers))
            print_reading(total)


async def run_tasks() -> None:
    async def call_until(end: float) -> int:
        jobs = 0
        while time.monotonic() < end:
            await (mesh.publish("bench", batch[0]) if size == 1 else mesh.publish_many("bench", batch))
            jobs += size
        return jobs

    total = 0
    async with AsyncClient(url) as mesh:
        for duration in durations:
            total += sum(await asyncio.gather(*map(call_until, [time.monotonic() + duration] * callers)))
            print_reading(total)


def main() -> None:
    if library == "celery":
        app = open_celery(address)
        run_threads(lambda: publish_by_celery(app, batch))
    elif library == "asyncio":
        asyncio.run(run_tasks())
    else:
        with Client(url) as mesh:
            run_threads(
                lambda: mesh.publish("bench", batch[0]) if size == 1 else mesh.publish_many("bench", batch)
            )


if __name__ == "__main__":
    main()
