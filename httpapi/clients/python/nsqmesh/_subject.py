"""Names a worker's jobs in its log."""

from contextlib import suppress

from ._delivery import Delivery
from ._framework import Framework


class Subjects:
    """Knows the worker's topic and channel as `label`, and asks a framework what a job is for."""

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
