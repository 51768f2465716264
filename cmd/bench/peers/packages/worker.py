"""Fills a queue, works it off with empty handlers, and prints two readings of the process as JSON.

Usage: python3 worker.py threads|asyncio TCP_ADDRESS HTTP_URL HANDLERS THOUSANDS_OF_JOBS
"""

import asyncio
import itertools
import json
import resource
import sys
import threading
import time
from pathlib import Path

from nsqmesh import AsyncClient, Client, Job


def print_reading(jobs: int) -> None:
    memory = int(Path("/proc/self/statm").read_text().split()[1]) * resource.getpagesize()
    print(
        json.dumps({"jobs": jobs, "seconds": time.monotonic(), "cpu": time.process_time(), "memory": memory})
    )


def main(kind: str, url: str, concurrency: int, thousands: int) -> None:
    counter, done = itertools.count(1), threading.Event()

    def handle(job: Job) -> None:
        job.json()
        jobs = next(counter)
        if jobs in (thousands * 200, thousands * 1000):  # The first fifth warms up.
            print_reading(jobs)
        if jobs == thousands * 1000:
            done.set()

    async def handle_async(job: Job) -> None:
        handle(job)

    async def work_async() -> None:
        async with AsyncClient(url) as mesh:
            await mesh.work("bench", "c", handle_async, concurrency=concurrency)
            await asyncio.to_thread(done.wait)

    with Client(url) as mesh:
        for _ in range(thousands):
            mesh.publish_many("bench", [{"order": order, "note": "x" * 80} for order in range(1000)])
        if kind == "asyncio":
            asyncio.run(work_async())
        else:
            mesh.work("bench", "c", handle, concurrency=concurrency)
            done.wait()


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[3], int(sys.argv[4]), int(sys.argv[5]))
