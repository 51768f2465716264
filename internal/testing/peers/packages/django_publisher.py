"""Enqueues one task after another for a while, and prints two readings of the process as JSON.

Usage: python3 django_publisher.py nsqmesh|celery[+results] TCP_ADDRESS HTTP_URL 1 1 SECONDS
"""

import sys

from common import Order, keep_enqueuing
from django_project import open_project


def bill(order: Order) -> None:
    pass


if __name__ == "__main__":
    enqueue, _ = open_project(bill)
    keep_enqueuing(enqueue, float(sys.argv[6]))
