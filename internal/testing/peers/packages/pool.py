"""Fills a queue, and works it off with empty handlers in child processes, which print two readings as JSON.

Unlike worker.py, it imports only the library that it measures, because memory counts here.

Usage: python3 pool.py nsqmesh|celery TCP_ADDRESS HTTP_URL CHILDREN THOUSANDS_OF_JOBS
"""

import os
import sys
from functools import partial
from tempfile import gettempdir

from common import Order, open_celery, orders, publish_by_celery, run_celery
from pool_child import count_job, handle

library, address, url = sys.argv[1:4]
children, thousands = int(sys.argv[4]), int(sys.argv[5])

# The children open the tally by this path. It has no other name, so even a kill leaves no file behind.
tally = f"/proc/{os.getpid()}/fd/{os.open(gettempdir(), os.O_TMPFILE | os.O_WRONLY)}"


def work_with_nsqmesh() -> None:
    from nsqmesh import Client

    with Client(url) as mesh:
        for _ in range(thousands):
            mesh.publish_many("bench", orders(1000))
        mesh.work("bench", "c", partial(handle, tally, thousands), processes=children)
        mesh.run()


def work_with_celery() -> None:
    def bill(order: Order) -> None:
        count_job(tally, thousands)

    app = open_celery(address)
    app.conf.worker_prefetch_multiplier = 100  # Without a limit, the parent would hold the whole backlog.
    app.task(name="bill")(bill)
    publish_by_celery(app, orders(1000) * thousands)
    run_celery(app, pool="prefork", concurrency=children)


if __name__ == "__main__":
    if library == "celery":
        work_with_celery()
    else:
        work_with_nsqmesh()
