"""Counts a worker's free places, and decides who may ask for jobs to fill them."""

from threading import Condition

from ._answer import MAX_BATCH
from ._connection import Cancellation
from ._delivery import Delivery, State


class Places:
    """A worker has one place for each handler, and asks for no job that would have to wait for one.

    A job takes a place from its arrival until the mesh has its answer. A finish may ask for jobs to take
    the places that it frees, and a poll asks for all other free ones.

    Attributes:
        stopping: Is set once nobody may ask for jobs any more.
    """

    def __init__(self, count: int) -> None:
        self.count = count
        self.stopping = Cancellation()
        # It guards all fields below, and is notified when a place may have become free.
        self._changed = Condition()
        self._unanswered: set[Delivery] = set()
        # The jobs whose handlers go on although the worker no longer waits for them.
        self._stuck: set[Delivery] = set()
        self._vacant = 0  # The places whose child process is not ready.
        self._is_loop_blocked = False
        self._polled = 0  # How many jobs the poll that is under way has asked for.
        # Whether the last poll got all that it asked for, and no finish has asked beside a poll since.
        self._suspects_backlog = False
        self._has_finished_a_job = False

    def deliveries(self) -> list[Delivery]:
        """Return the jobs whose answers the mesh does not have yet."""
        with self._changed:
            return list(self._unanswered)

    def stuck(self) -> int:
        """Return how many places stuck handlers take. A blocked event loop takes all."""
        return self.count if self._is_loop_blocked else len(self._stuck)

    def begin_poll(self) -> int:
        """Wait for free places, and return how many jobs to ask for, or 0 once the worker stops."""
        with self._changed:
            self._changed.wait_for(lambda: self.stopping.is_set() or self._free() > 0)
            self._polled = 0 if self.stopping.is_set() else min(self._free(), MAX_BATCH)
            return self._polled

    def end_poll(self, arrived: list[Delivery]) -> None:
        with self._changed:
            self._suspects_backlog, self._polled = len(arrived) == self._polled, 0
            self._unanswered.update(arrived)

    def for_finish(self, finished: int) -> int:
        """Return how many jobs the finish of some others may ask for."""
        with self._changed:
            # A program that runs one job closes on another thread, just after it. A next job would go back,
            # and so to the end of the queue.
            is_first, self._has_finished_a_job = not self._has_finished_a_job, True
            # While a poll waits, the channel is probably empty, and a finish would wait for nothing. But
            # with a backlog its places would go to the next poll, and the two would take turns for good.
            seems_empty = self._polled > 0 and not self._suspects_backlog
            if self._polled:
                self._suspects_backlog = False
            if is_first or seems_empty or self.stopping.is_set():
                return 0
            return max(0, finished + min(0, self._free() - self._polled))

    def replace(self, answered: list[Delivery], arrived: list[Delivery]) -> None:
        """Do both in one step, so that neither a poll nor a stop takes the places for free."""
        with self._changed:
            self._unanswered.difference_update(answered)
            self._unanswered.update(arrived)
            if len(arrived) < len(answered):
                self._changed.notify_all()

    def give_up(self, delivery: Delivery) -> State | None:
        """Take a job from its handler, which keeps its place. Return what `Delivery.advance` does."""
        with self._changed:
            state = delivery.advance("give up")
            if state and state != "waiting":
                self._stuck.add(delivery)
        return state

    def release(self, delivery: Delivery) -> None:
        """Free the place of a stuck handler that has ended."""
        with self._changed:
            self._stuck.discard(delivery)
            self._changed.notify_all()

    def vacate(self, places: int) -> None:
        """Note that some places have lost their child processes, or with a negative number have new ones."""
        with self._changed:
            self._vacant += places
            self._changed.notify_all()

    def has_vacancy(self) -> bool:
        return self._vacant > 0

    def are_all_vacant(self) -> bool:
        return self._vacant == self.count

    def set_loop_blocked(self, is_blocked: bool) -> None:
        with self._changed:
            if is_blocked != self._is_loop_blocked:
                self._is_loop_blocked = is_blocked
                self._changed.notify_all()

    def stop(self) -> None:
        with self._changed:
            self.stopping.set()
            self._changed.notify_all()

    def await_answers(self, timeout: float) -> bool:
        """Wait until the mesh has the answers of all jobs, and report whether it has."""
        with self._changed:
            return self._changed.wait_for(lambda: not self._unanswered, timeout)

    def _free(self) -> int:
        return self.count - len(self._unanswered) - self.stuck() - self._vacant
