"""The programs that a child's jobs have started. They are in its session, which only Linux can list.

A resource tracker, of multiprocessing or joblib, is never killed. It outlives the processes that use it in
order to remove their shared memory and semaphores, and then ends.
"""

import multiprocessing.util
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

_IN_COMMAND_OF_TRACKER: Final = b".resource_tracker import main"


class Program(NamedTuple):
    pid: int
    name: str
    is_tracker: bool


def programs_of(child: int) -> list[Program]:
    """Return those that are alive, and reap the others. Some, such as `timeout`, leave the child's group."""
    programs = []
    for pid in _members_of(child):
        if program := _alive(pid):
            programs.append(program)
        else:
            with suppress(OSError):
                os.waitpid(pid, os.WNOHANG)  # The first process of a container inherits all orphans.
    return programs


def names_of_programs(child: int) -> list[str]:
    """Return the names of those that a kill would end, once the child has exited."""
    if sys.platform == "linux":
        return [program.name for program in programs_of(child) if not program.is_tracker]
    with suppress(OSError):
        os.killpg(child, 0)
        return ["unknown"]
    return []


def kill_programs(child: int) -> bool:
    """Report whether one was alive."""
    victims = [program for program in programs_of(child) if not program.is_tracker]
    for victim in victims:
        with suppress(OSError):
            os.kill(victim.pid, signal.SIGKILL)
    return bool(victims)


def kill_group(child: int) -> None:
    """Kill the child's group at one stroke, unless that would take a tracker along."""
    with suppress(OSError):
        if not any(one.is_tracker and os.getpgid(one.pid) == child for one in programs_of(child)):
            os.killpg(child, signal.SIGKILL)


def keep_tracker_apart() -> None:
    """In a child, give Python's tracker a group of its own, because the parent's death kills the child's."""
    spawn = multiprocessing.util.spawnv_passfds

    def spawn_apart(path: Any, args: Any, passfds: Any) -> int:
        if not any(_IN_COMMAND_OF_TRACKER in os.fsencode(word) for word in args):
            return spawn(path, args, passfds)
        tracker = subprocess.Popen(args, executable=path, pass_fds=passfds, process_group=0)
        tracker.returncode = 0  # The caller waits for it, so this object must not.
        return tracker.pid

    multiprocessing.util.spawnv_passfds = spawn_apart


def _alive(pid: int) -> Program | None:
    with suppress(OSError):
        name, _, rest = Path(f"/proc/{pid}/stat").read_bytes().partition(b"(")[2].rpartition(b")")
        fields = rest.split()
        if fields and (fields[0] != b"Z" or int(fields[17]) > 1):  # Other threads may outlive the first.
            is_tracker = _IN_COMMAND_OF_TRACKER in Path(f"/proc/{pid}/cmdline").read_bytes()
            return Program(pid, name.decode(errors="replace"), is_tracker)
    return None


def _members_of(session: int) -> Iterator[int]:
    with suppress(OSError):
        for name in filter(str.isdigit, os.listdir("/proc") if sys.platform == "linux" else ()):
            with suppress(OSError):
                if os.getsid(int(name)) == session != int(name):
                    yield int(name)
