"""Enqueues empty tasks, runs them one at a time, and prints two readings of the process as JSON.

Usage: python3 django_worker.py nsqmesh|celery[+results] TCP_ADDRESS HTTP_URL 1 THOUSANDS_OF_TASKS
"""

import io
import itertools
import os
import sys

from common import Order, orders, print_reading, run_celery
from django.core.management import call_command
from django_project import open_project

thousands, counter = int(sys.argv[5]), itertools.count(1)


def bill(order: Order) -> None:
    tasks = next(counter)
    if tasks in (thousands * 200, thousands * 1000):  # The first fifth warms up.
        print_reading(tasks)
    if tasks == thousands * 1000:
        os._exit(0)  # Celery's own stop takes seconds.


if __name__ == "__main__":
    enqueue, celery = open_project(bill)
    for order in orders(1000) * thousands:
        enqueue(order)
    if celery:
        run_celery(celery, pool="solo")
    else:
        call_command("nsqmesh_worker", verbosity=0, stderr=io.StringIO())  # It would advise policies.
