"""The one rule that decides what becomes of a job. The package for Node.js has the same."""

from typing import Literal, TypeAlias

from ._delivery import State

# What the handler has done. With "none" it has not begun, or the worker no longer waits for it.
# With "skip" it has returned after it had read job.lost as true, and so may have left its work undone.
# With "quit" it has returned after it had seen an interruption, with the same doubt.
# "error" is any exception but Reject and Postpone.
Ending: TypeAlias = Literal["none", "return", "skip", "quit", "error", "reject", "postpone"]

# What has brought that about:
#
#     job        nothing but the job itself, as far as the worker knows
#     cancel     a cancel or a drop with `interrupt`, after which the mesh no longer wants the job
#     exit       the end of the program, such as a signal that has also reached the handler's child process
#     shutdown   the interpreter, which refuses new threads once the main thread has ended
#     neighbour  other code, which blocks the event loop
#     unknown    code that blocks the event loop, and that the job may have started
#
# A stop alone is no cause, or a program that stops after each failure would never give up a bad job.
Cause: TypeAlias = Literal["job", "cancel", "exit", "shutdown", "neighbour", "unknown"]

# With "postpone", "give back" and "give back later" the job keeps its attempt. With "time out" the worker
# stops touching it, so that the mesh treats it as after a crash. With "nothing" it is already answered.
Outcome: TypeAlias = Literal[
    "finish",
    "fail",
    "fail for limit",
    "fail as lost",
    "reject",
    "postpone",
    "give back",
    "give back later",
    "time out",
    "end as cancelled",
    "nothing",
]


def outcome_of(state: State, ending: Ending, cause: Cause) -> Outcome:
    """Return what becomes of a job that was in `state` when its handler ended, or was left behind."""
    if state in ("stuck", "ended"):
        return "nothing"
    if cause == "cancel":
        return "end as cancelled"
    if state == "waiting" and ending in ("none", "return", "skip", "quit"):
        return "give back"
    if ending == "return":
        return "finish"
    if ending == "skip":  # The mesh might accept a finish. A failure uses an attempt, so max-attempts holds.
        return "fail as lost"
    if ending == "none":
        if cause in ("exit", "neighbour"):
            return "give back"
        return "fail for limit" if state == "overdue" and cause == "job" else "time out"
    if state == "overdue":  # Handlers raise anything to obey the limit, even Postpone.
        return "fail for limit"
    if ending == "postpone":
        return "postpone"
    if state == "interrupted" or cause == "exit":
        return "give back"
    if state == "waiting" or cause == "shutdown":  # This process would only take it again, and fail again.
        return "give back later"
    if ending == "quit":  # It has interrupted itself, as some libraries do for a timeout.
        return "finish"
    return "reject" if ending == "reject" else "fail"
