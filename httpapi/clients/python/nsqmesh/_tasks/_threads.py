"""Lets async code wait for the requests of a result."""

import asyncio
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import copy_context
from functools import cache, partial
from typing import Final, ParamSpec, TypeVar

_THREADS: Final = 32

_Arguments = ParamSpec("_Arguments")
_Value = TypeVar("_Value")


async def to_thread(
    function: Callable[_Arguments, _Value], /, *args: _Arguments.args, **kwargs: _Arguments.kwargs
) -> _Value:
    """Is like asyncio's, whose pool tasks can fill."""
    return await _start(partial(function, *args, **kwargs))


async def see_through(function: Callable[..., _Value], /, *args: object) -> _Value:
    """Is like `to_thread`, but a cancellation waits for the function, so that no write overtakes it."""
    future = _start(partial(function, *args))
    try:
        await asyncio.wait([future])
    except asyncio.CancelledError:
        with suppress(Exception):
            await future
        raise
    return future.result()


def _start(call: Callable[[], _Value]) -> asyncio.Future[_Value]:
    return asyncio.get_running_loop().run_in_executor(_pool(os.getpid()), copy_context().run, call)


@cache
def _pool(_pid: int) -> ThreadPoolExecutor:
    """A forked child lacks the threads of its parent."""
    return ThreadPoolExecutor(_THREADS, "nsqmesh result")
