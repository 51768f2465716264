"""What the programs in Python share."""

import json
import resource
import time
import warnings
from collections.abc import Callable
from pathlib import Path
from typing import Any

Order = dict[str, object]


def orders(count: int) -> list[Order]:
    return [{"order": order, "note": "x" * 80} for order in range(count)]


def print_reading(jobs: int) -> None:
    memory = int(Path("/proc/self/statm").read_text().split()[1]) * resource.getpagesize()
    reading = {"jobs": jobs, "seconds": time.monotonic(), "cpu": time.process_time(), "memory": memory}
    print(json.dumps(reading), flush=True)


def keep_enqueuing(enqueue: Callable[[Order], object], seconds: float) -> None:
    order, tasks = orders(1)[0], 0
    for duration in seconds / 2, seconds:  # The first part warms up.
        end = time.monotonic() + duration
        while time.monotonic() < end:
            enqueue(order)
            tasks += 1
        print_reading(tasks)


def open_celery(address: str, *, keeps_results: bool = False) -> Any:
    """Returns an application that loses no job in a crash, like ours, and is otherwise set for speed."""
    from celery import Celery  # type: ignore[import-not-found]  # Only make peers installs it.

    app = Celery(broker=f"redis://{address}")
    app.conf.update(
        task_acks_late=True,
        task_ignore_result=True,
        broker_pool_limit=50,
        worker_prefetch_multiplier=0,  # No limit, so that it never waits for an acknowledgement.
        worker_enable_remote_control=False,
        worker_redirect_stdouts=False,
    )
    if keeps_results:
        app.conf.update(result_backend=f"redis://{address}", task_ignore_result=False)
    return app


def run_celery(app: Any, **options: object) -> None:
    warnings.filterwarnings("ignore", ".*superuser privileges")  # The usual user of a container.
    quiet = {"quiet": True, "without_gossip": True, "without_mingle": True, "without_heartbeat": True}
    app.Worker(loglevel="ERROR", **quiet, **options).start()


def publish_by_celery(app: Any, batch: list[Order]) -> None:
    """Sends the jobs one by one, as a group of Celery does. They only share a producer."""
    with app.producer_or_acquire() as producer:
        for order in batch:
            app.send_task("bill", (order,), producer=producer, ignore_result=True)
