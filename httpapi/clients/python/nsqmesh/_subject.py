"""Says what a worker's jobs are, for its log and their answers."""

from contextlib import suppress

from ._delivery import Delivery
from ._framework import Framework
from ._retries import Retries


class Subjects:
    """Knows the worker's topic and channel as `label`, and asks a framework about a job that has failed."""

    def __init__(self, label: str, framework: Framework | None) -> None:
        self.label = label
        self._framework = framework

    def of(self, delivery: Delivery) -> str:
        subject = f"job {delivery.job.id} of {self.label}"
        return f"{subject} ({purpose})" if (purpose := self.purpose_of(delivery)) else subject

    def purpose_of(self, delivery: Delivery) -> str:
        with suppress(Exception):  # A job needs its answer all the same.
            return self._framework.describe(delivery.job) if self._framework else ""
        return ""

    def retries_of(self, delivery: Delivery) -> Retries | None:
        with suppress(Exception):
            return self._framework.retries_of(delivery.job) if self._framework else None
        return None
