"""Lets async code wait for the requests of a result."""

import asyncio
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from functools import cache, partial
from typing import Final, ParamSpec, TypeVar

_THREADS: Final = 32

_Arguments = ParamSpec("_Arguments")
_Value = TypeVar("_Value")


async def to_thread(
    function: Callable[_Arguments, _Value], /, *args: _Arguments.args, **kwargs: _Arguments.kwargs
) -> _Value:
    """Is like asyncio's, whose pool tasks can fill. By this name, a worker knows to wait for the thread."""
    call = partial(copy_context().run, function, *args, **kwargs)
    return await asyncio.get_running_loop().run_in_executor(_pool(os.getpid()), call)


@cache
def _pool(_pid: int) -> ThreadPoolExecutor:
    """A forked child lacks the threads of its parent."""
    return ThreadPoolExecutor(_THREADS, "nsqmesh result")
