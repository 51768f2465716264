"""Enqueues one named task after another for a while, and prints two readings of the process as JSON.

Usage: python3 task_publisher.py nsqmesh|celery[+results] TCP_ADDRESS HTTP_URL 1 1 SECONDS
"""

import sys

from common import Order, keep_enqueuing, open_celery

from nsqmesh import Client, Tasks

argument, address, url = sys.argv[1:4]
library, keeps_results = argument.removesuffix("+results"), argument.endswith("+results")


def bill(order: Order) -> None:
    pass


if __name__ == "__main__":
    if library == "celery":
        enqueue = open_celery(address, keeps_results=keeps_results).task(name="bill")(bill).delay
    else:
        enqueue = Tasks("bench", Client(url)).task(name="bill", result=keeps_results)(bill).enqueue
    keep_enqueuing(enqueue, float(sys.argv[6]))
