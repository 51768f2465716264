"""Fills a queue, works it off with empty handlers, and prints two readings of the process as JSON.

Usage: python3 worker.py threads|asyncio|celery TCP_ADDRESS HTTP_URL HANDLERS THOUSANDS_OF_JOBS
"""

import asyncio
import itertools
import os
import sys
import threading

from common import Order, open_celery, orders, print_reading, publish_by_celery, run_celery

from nsqmesh import AsyncClient, Client, Job

library, address, url = sys.argv[1:4]
concurrency, thousands = int(sys.argv[4]), int(sys.argv[5])
counter, done = itertools.count(1), threading.Event()


def count_job() -> None:
    jobs = next(counter)
    if jobs in (thousands * 200, thousands * 1000):  # The first fifth warms up.
        print_reading(jobs)
    if jobs == thousands * 1000:
        done.set()


def handle(job: Job) -> None:
    job.json()
    count_job()


async def handle_async(job: Job) -> None:
    handle(job)


async def work_async() -> None:
    async with AsyncClient(url) as mesh:
        await mesh.work("bench", "c", handle_async, concurrency=concurrency)
        await asyncio.to_thread(done.wait)


def work_with_nsqmesh() -> None:
    with Client(url) as mesh:
        for _ in range(thousands):
            mesh.publish_many("bench", orders(1000))
        if library == "asyncio":
            asyncio.run(work_async())
        else:
            mesh.work("bench", "c", handle, concurrency=concurrency)
            done.wait()


def work_with_celery() -> None:
    def bill(order: Order) -> None:
        count_job()
        if done.is_set():
            os._exit(0)  # The worker's own stop takes seconds.

    app = open_celery(address)
    app.task(name="bill")(bill)
    publish_by_celery(app, orders(1000) * thousands)
    pool = "solo" if concurrency == 1 else "threads"  # Both stay in one process, as the other workers do.
    run_celery(app, pool=pool, concurrency=concurrency)


if __name__ == "__main__":
    if library == "celery":
        work_with_celery()
    else:
        work_with_nsqmesh()
