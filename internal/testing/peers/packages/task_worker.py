"""Enqueues empty named tasks, runs them, and prints two readings of the process as JSON.

Usage: python3 task_worker.py nsqmesh|celery[+results] TCP_ADDRESS HTTP_URL HANDLERS THOUSANDS_OF_TASKS
"""

import asyncio
import itertools
import os
import sys

from common import Order, open_celery, orders, print_reading, run_celery

from nsqmesh import Client, Tasks

argument, address, url = sys.argv[1:4]
library, keeps_results = argument.removesuffix("+results"), argument.endswith("+results")
concurrency, thousands = int(sys.argv[4]), int(sys.argv[5])
counter = itertools.count(1)


def bill(order: Order) -> None:
    tasks = next(counter)
    if tasks in (thousands * 200, thousands * 1000):  # The first fifth warms up.
        print_reading(tasks)
    if tasks == thousands * 1000:
        os._exit(0)  # Celery's own stop takes seconds.


async def work_with_nsqmesh() -> None:
    tasks = Tasks("bench", Client(url))
    task = tasks.task(name="bill", result=keeps_results)(bill)
    for _ in range(thousands):
        tasks.enqueue_many(task, [(order,) for order in orders(1000)])
    async with tasks.work(concurrency=concurrency) as mesh:
        await mesh.run()


def work_with_celery() -> None:
    app = open_celery(address, keeps_results=keeps_results)
    task = app.task(name="bill")(bill)
    for order in orders(1000) * thousands:
        task.delay(order)
    run_celery(app, pool="solo" if concurrency == 1 else "threads", concurrency=concurrency)


if __name__ == "__main__":
    if library == "celery":
        work_with_celery()
    else:
        asyncio.run(work_with_nsqmesh())
