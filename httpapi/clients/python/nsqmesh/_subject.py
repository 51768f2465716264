"""Says what a worker's jobs are, for its log and their answers."""

from contextlib import suppress
from threading import Thread
from time import monotonic

from . import _log as log
from ._delivery import Delivery
from ._framework import Death, Fate, Framework
from ._retries import Retries


class Subjects:
    """Knows the worker's topic and channel as `label`, and asks a framework about a job that has failed."""

    def __init__(self, label: str, framework: Framework | None) -> None:
        self.label = label
        self._framework = framework
        self.shortest_limit = framework.shortest_limit if framework else None

    def of(self, delivery: Delivery) -> str:
        subject = f"job {delivery.job.id} of {self.label}"
        return f"{subject} ({purpose})" if (purpose := self.purpose_of(delivery)) else subject

    def purpose_of(self, delivery: Delivery) -> str:
        with suppress(Exception):  # A job needs its answer all the same.
            return self._framework.describe(delivery.job) if self._framework else ""
        return ""

    def time_limit_of(self, delivery: Delivery) -> float | None:
        with suppress(Exception):
            return self._framework.time_limit_of(delivery.job) if self._framework else None
        return None

    def record_stuck(self, delivery: Delivery, error: TimeoutError, fate: Fate) -> None:
        """Record the final outcome of a stuck handler, on a thread for which the program's exit waits."""
        if not (framework := self._framework):
            return

        def record() -> None:
            try:
                death = Death(error, monotonic() - delivery.received_at, has_decided=False)
                framework.record_death(delivery.job, death, lambda _: fate)
            except Exception as trouble:
                log.error("failed to record the end of %s", self.of(delivery), error=trouble)

        with suppress(RuntimeError):  # No thread can be started.
            Thread(target=record, name=f"nsqmesh {self.label} record", daemon=False).start()

    def retries_of(self, delivery: Delivery) -> Retries | None:
        with suppress(Exception):
            return self._framework.retries_of(delivery.job) if self._framework else None
        return None
