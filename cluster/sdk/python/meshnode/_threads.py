"""Crossing between the event loop and the threads that run plain `def` functions."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import contextvars
import functools
import inspect
import threading
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Generator, Iterator
from typing import Any, TypeVar

T = TypeVar("T")

# Threads start on demand. A small pool would deadlock, because a handler's thread waits for its steps' threads.
_pool = concurrent.futures.ThreadPoolExecutor(max_workers=4096, thread_name_prefix="meshnode")
_END: Any = object()


def is_async(function: Callable[..., Any]) -> bool:
    return any(
        inspect.iscoroutinefunction(each) or inspect.isasyncgenfunction(each)
        for each in (function, type(function).__call__)
    )


async def invoke(function: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Any:
    """Awaits an async function, or runs a plain one in a thread. A lambda may return something to await."""
    if is_async(function):
        return await function(*arguments, **keywords)
    result = await _in_thread(contextvars.copy_context(), functools.partial(function, *arguments, **keywords))
    return await result if inspect.isawaitable(result) else result


async def iterate_in_thread(generator: Generator[T, Any, Any]) -> AsyncGenerator[T]:
    context, lock = contextvars.copy_context(), threading.Lock()

    def locked(action: Callable[..., Any], *arguments: Any) -> Any:
        with lock:
            return context.run(action, *arguments)

    try:
        while (item := await asyncio.wrap_future(_pool.submit(locked, next, generator, _END))) is not _END:
            yield item
    finally:
        _pool.submit(locked, generator.close)


def block(loop: asyncio.AbstractEventLoop, start: Callable[[], Awaitable[T]]) -> T:
    """Calls `start` on the loop, and blocks this thread until its result is there."""
    with contextlib.suppress(RuntimeError):
        if asyncio.get_running_loop() is loop:
            raise TypeError("a blocking call would stop the event loop; await the asynchronous form instead")

    async def run() -> T:
        return await start()

    future = asyncio.run_coroutine_threadsafe(run(), loop)
    try:
        return future.result()
    except concurrent.futures.CancelledError:
        # That class is an Exception, and `except Exception` must not see a run being parked.
        raise asyncio.CancelledError from None
    finally:
        future.cancel()


def outside_run(function: Callable[[], T]) -> T:
    """Calls a function in a thread that has no event loop and belongs to no run, and waits for it."""
    return _pool.submit(contextvars.Context().run, function).result()


def block_iterating(loop: asyncio.AbstractEventLoop, start: Callable[[], AsyncIterator[T]]) -> Iterator[T]:
    async def create() -> AsyncIterator[T]:
        return start()

    iterator = block(loop, create)
    try:
        while (item := block(loop, lambda: anext(iterator, _END))) is not _END:
            yield item
    finally:
        if isinstance(iterator, AsyncGenerator) and loop.is_running():
            asyncio.run_coroutine_threadsafe(iterator.aclose(), loop)


def _in_thread(context: contextvars.Context, function: Callable[[], T]) -> Awaitable[T]:
    def run() -> T:
        try:
            return context.run(function)
        except StopIteration as error:
            # A future cannot carry StopIteration, and would never complete.
            raise RuntimeError("the function raised StopIteration") from error

    return asyncio.wrap_future(_pool.submit(run))
