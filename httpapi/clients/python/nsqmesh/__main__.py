"""Runs the tasks that a module declares, until SIGTERM or Ctrl-C."""

import asyncio
import logging
import sys
from argparse import ArgumentParser
from contextlib import suppress
from importlib import import_module
from typing import Any

from ._tasks._command import (
    ERRORS,
    add_options,
    exit_despite_threads,
    handling_sigterm,
    start_line,
    work_options,
)
from ._tasks._tasks import Tasks


def main() -> None:
    parser = ArgumentParser("python -m nsqmesh", description=__doc__)
    parser.add_argument(
        "module", metavar="MODULE[:NAME]", help="It has the Tasks, and imports all its tasks."
    )
    add_options(parser)
    options = vars(parser.parse_intermixed_args())
    tasks = _tasks_in(options["module"], parser)
    logging.basicConfig()  # It does nothing if the module has set logging up.
    try:
        with suppress(asyncio.CancelledError, KeyboardInterrupt):  # A signal has come during the start.
            asyncio.run(_serve(tasks, options["queues"], work_options(options)))
    except ERRORS as error:
        sys.exit(f"nsqmesh: {error}")


def _tasks_in(path: str, parser: ArgumentParser) -> Tasks:
    module, _, name = path.partition(":")
    if not all(part.isidentifier() for part in module.split(".")) or module.endswith(".py"):
        parser.error(f"name a module as an import does, such as shop.jobs, and not {module!r}")
    try:
        members = vars(import_module(module))
    except ModuleNotFoundError as error:
        if not f"{module}.".startswith(f"{error.name}."):  # The module has imported what is missing.
            raise
        parser.error(f"neither this folder nor PYTHONPATH has the module {module}")
    # isinstance would evaluate a lazy object.
    found = {one: key for key, one in members.items() if issubclass(type(one), Tasks) and name in ("", key)}
    if not found:
        parser.error(f"{module} has no Tasks{f' named {name}' if name else ''}")
    if len(found) > 1:
        parser.error(f"{module} has several Tasks; name one, as in {module}:{min(found.values())}")
    tasks: Tasks = found.popitem()[0]
    tasks._app.modules.append(module)
    return tasks


async def _serve(tasks: Tasks, queues: list[str], options: dict[str, Any]) -> None:
    app, loop, main = tasks._app, asyncio.get_running_loop(), asyncio.current_task()
    assert main
    try:
        with handling_sigterm(lambda: loop.call_soon_threadsafe(main.cancel)):
            async with tasks.work(*queues, **options) as mesh:
                for queue in sorted(set(queues) - set(app.queues())):  # It may have older calls.
                    print(f"Warning: no task is declared for the queue {queue}.", file=sys.stderr)
                topics = [*map(app.broker.topics.of_queue, sorted(set(queues)) or app.queues())]
                print(start_line(topics, options["processes"]), flush=True)
                await mesh.run()
    except TimeoutError as error:
        exit_despite_threads()
        # asyncio.run would first wait for the abandoned tasks.
        print(f"nsqmesh: {error}", file=sys.stderr, flush=True)
        sys.exit(1)


if __name__ == "__main__":
    main()
