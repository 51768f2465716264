"""What a worker offers to a framework that keeps its own record of each job, as `nsqmesh.django` does.

This is the only private module that a framework imports.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Literal, TypeAlias

from ._exit import exit_by_force
from ._job import Job

__all__ = ["Decide", "Fate", "Framework", "exit_by_force"]

# What a failure means for a job:
#
#     returned   it runs again, and keeps its attempt
#     retried    it runs again, in its next attempt
#     given up   it becomes a dead letter, or is dropped
#     not ours   it is lost, or the worker has already answered it, so the record belongs to its next run
Fate: TypeAlias = Literal["returned", "retried", "given up", "not ours"]

# Tells the worker with which exception the handler is about to end, and may block for a few seconds.
# The worker then keeps to the fate that this has returned, so that the record and the mesh cannot differ.
Decide: TypeAlias = Callable[[BaseException], Fate]


class Framework(ABC):
    """Takes the place of a plain handler in `work`."""

    @abstractmethod
    def __call__(self, job: Job, decide: Decide) -> None:
        """Run a job, as a handler does."""

    @abstractmethod
    def describe(self, job: Job) -> str:
        """Return a few words that say what a job is, for the log and the trace of its failure, or ""."""
