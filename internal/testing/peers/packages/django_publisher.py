"""Enqueues one task after another for a while, and prints two readings of the process as JSON.

Usage: python3 django_publisher.py nsqmesh|celery[+results] TCP_ADDRESS HTTP_URL 1 1 SECONDS
"""

import sys
import time

from common import Order, orders, print_reading
from django_project import open_project


def bill(order: Order) -> None:
    pass


if __name__ == "__main__":
    enqueue, _ = open_project(bill)
    seconds, order, tasks = float(sys.argv[6]), orders(1)[0], 0
    for duration in seconds / 2, seconds:  # The first part warms up.
        end = time.monotonic() + duration
        while time.monotonic() < end:
            enqueue(order)
            tasks += 1
        print_reading(tasks)
