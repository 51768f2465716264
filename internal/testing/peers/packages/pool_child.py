"""What the children of pool.py run. Those of nsqmesh import it, and never run the main script."""

import json
import os
import signal
import time
from contextlib import suppress
from functools import cache
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from nsqmesh import Job


def handle(tally: str, thousands: int, job: "Job") -> None:
    job.json()
    count_job(tally, thousands)


def count_job(tally: str, thousands: int) -> None:
    """Each job appends a byte to the file `tally`, so its offset numbers the jobs of all children."""
    file = open_once(tally)
    os.write(file, b".")
    jobs = os.lseek(file, 0, os.SEEK_CUR)
    if jobs in (thousands * 200, thousands * 1000):  # The first fifth warms up.
        tree = tree_of(os.getppid())
        seconds, cpu = time.monotonic(), sum(map(cpu_of, tree))
        reading = {"jobs": jobs, "seconds": seconds, "cpu": cpu, "memory": sum(map(memory_of, tree))}
        print(json.dumps(reading), flush=True)
    if jobs == thousands * 1000:
        os.kill(os.getppid(), signal.SIGTERM)


@cache
def open_once(path: str) -> int:
    return os.open(path, os.O_WRONLY | os.O_APPEND)


def tree_of(root: int) -> list[int]:
    """Returns the ids of a process and of all its descendants."""
    parents = {}
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError), open(f"/proc/{pid}/stat", "rb") as file:
            parents[int(pid)] = int(file.read().rpartition(b")")[2].split()[1])
    tree = [root]
    for member in tree:
        tree.extend(pid for pid, parent in parents.items() if parent == member)
    return tree


def cpu_of(pid: int) -> float:
    return time.clock_gettime(~pid << 3 | 2)  # The clock of clock_getcpuclockid(3).


def memory_of(pid: int) -> int:
    """Returns the proportional set size, which divides each shared page among its processes."""
    with open(f"/proc/{pid}/smaps_rollup") as file:
        return int(file.read().partition("\nPss:")[2].split()[0]) * 1024
