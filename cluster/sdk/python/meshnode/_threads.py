"""Crossing between the event loop and the threads that run plain `def` functions."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import contextvars
import functools
import inspect
import os
import threading
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Generator, Iterator
from types import FunctionType, MethodType
from typing import Any, Protocol, TypeVar

from . import _patches

T = TypeVar("T")

_END: Any = object()
_CLOSED_CHECK_SECONDS = 1


class Observer(Protocol):
    """Is told when a thread begins and stops executing the code of a handler or a step."""

    released: dict[int, float]
    """The threads that have got an outcome and not come to rest since, and when."""

    @property
    def is_watching(self) -> bool: ...
    @property
    def is_stopped(self) -> bool:
        """Whether the execution of the run has ended."""

    def enter(self) -> None: ...
    def leave(self) -> bool: ...
    def job(self) -> contextlib.AbstractContextManager[None]:
        """Surrounds code that may run on after a cancel."""


current_observer: contextvars.ContextVar[Observer | None] = contextvars.ContextVar("meshnode_observer", default=None)
# A thread that the fork lacks may hold the observer's lock.
_patches.at_fork(after_in_child=lambda: current_observer.set(None))
_serving: contextvars.ContextVar[int | None] = contextvars.ContextVar("meshnode_serving", default=None)
"""The id of the task that `block` has started."""
blocked_loop: contextvars.ContextVar[object] = contextvars.ContextVar("meshnode_blocked_loop", default=None)
"""In that task, the event loop that stands still until it ends."""


@contextlib.contextmanager
def setting(variable: contextvars.ContextVar[T], value: T) -> Iterator[None]:
    token = variable.set(value)
    try:
        yield
    finally:
        variable.reset(token)


@contextlib.contextmanager
def observed(observer: Observer | None, *, is_job: bool = True) -> Iterator[None]:
    if observer is None:
        yield
        return
    with observer.job() if is_job else contextlib.nullcontext():
        observer.enter()
        try:
            yield
        finally:
            observer.leave()
            observer.released.pop(threading.get_ident(), None)


def run_observed(observer: Observer, callback: Callable[..., object], *arguments: Any) -> None:
    """`observed` for a callback of the event loop."""
    if observer.is_watching:
        observer.enter()
    try:
        callback(*arguments)
    finally:
        observer.leave()


class LoopThread:
    """An event loop in a thread of its own. No thread survives a fork, so each process starts one at its first use."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._locks: dict[int, threading.Lock] = {}
        self._started: dict[int, tuple[asyncio.AbstractEventLoop, threading.Thread]] = {}
        self._is_closed = False

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        process = os.getpid()
        with self._locks.setdefault(process, threading.Lock()):
            if self._is_closed:
                raise RuntimeError(f"this {self._name} is closed")
            if process not in self._started:
                loop = asyncio.new_event_loop()
                thread = threading.Thread(target=loop.run_forever, name=f"meshnode-{self._name}", daemon=True)
                # The thread serves every caller, so it must not inherit the run of the first.
                contextvars.Context().run(thread.start)
                self._started[process] = (loop, thread)
            return self._started[process][0]

    def close(self, disconnect: Callable[[], Awaitable[None]]) -> None:
        if not self._is_closed and (started := self._started.get(os.getpid())):
            loop, thread = started
            block(loop, loop.shutdown_asyncgens)
            block(loop, disconnect)
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            loop.close()
        self._is_closed = True


def is_async(function: Callable[..., Any]) -> bool:
    inner = function.func if type(function) is functools.partial else function
    inner = inner.__func__ if type(inner) is MethodType else inner
    if type(inner) is FunctionType and inner.__code__.co_flags & inspect.CO_COROUTINE:
        return True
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


async def invoke_abandonable(function: Callable[..., Any], /, *arguments: Any) -> Any:
    """Like `invoke`, for a function with a deadline. A thread of the pool that hangs would keep the process alive."""
    if is_async(function):
        return await function(*arguments)
    call = functools.partial(function, *arguments)
    result = await _in_thread(contextvars.copy_context(), call, _submit_to_daemon)
    return await result if inspect.isawaitable(result) else result


async def iterate_in_thread(generator: Generator[T, Any, Any]) -> AsyncGenerator[T]:
    context, lock = contextvars.copy_context(), threading.Lock()

    def locked(action: Callable[..., Any], *arguments: Any) -> Any:
        with lock:
            return context.run(action, *arguments)

    try:
        while (item := await asyncio.wrap_future(_pool().submit(locked, next, generator, _END))) is not _END:
            yield item
    finally:
        _pool().submit(locked, generator.close)


def block(loop: asyncio.AbstractEventLoop, start: Callable[[], Awaitable[T]]) -> T:
    """Calls `start` on the loop, and blocks this thread until its result is there."""
    running: object = asyncio._get_running_loop()
    # Under gevent all threads see one running loop, but each has its own id.
    if getattr(running, "_thread_id", None) not in (None, threading.get_ident()):
        running = None
    if running is loop:
        raise TypeError("a blocking call would stop the event loop; await the asynchronous form instead")

    _cancel_if_abandoned(loop)
    observer, thread = current_observer.get(), threading.get_ident()
    if observer is not None and not observer.leave():
        observer = None

    async def run() -> T:
        _serving.set(id(asyncio.current_task()))
        blocked_loop.set(running or blocked_loop.get())
        released = observer.released if observer else {}
        released.pop(thread, None)
        try:
            return await start()
        finally:
            released[thread] = time.monotonic()

    future = asyncio.run_coroutine_threadsafe(run(), loop)
    try:
        while not _is_over(future, loop):
            _cancel_if_abandoned(loop)
            with contextlib.suppress(concurrent.futures.TimeoutError):
                future.exception(_CLOSED_CHECK_SECONDS)
        return future.result()
    except concurrent.futures.CancelledError:
        # That class is an Exception, and `except Exception` must not see a run being parked.
        raise asyncio.CancelledError from None
    finally:
        future.cancel()
        if observer is not None:
            observer.enter()


def _cancel_if_abandoned(loop: asyncio.AbstractEventLoop) -> None:
    """Ends a handler's thread that has outlived its worker, even if it tries again after every `Exception`."""
    if not loop.is_running() and (observer := current_observer.get()) is not None and observer.is_stopped:
        raise asyncio.CancelledError


def _is_over(future: concurrent.futures.Future[Any], loop: asyncio.AbstractEventLoop) -> bool:
    """A loop that closes drops its tasks. A thread that waited on for one of them would keep the process alive."""
    if loop.is_closed() and not future.done():
        future.set_exception(RuntimeError("the client or its event loop was closed during this call"))
    return future.done()


def serves_thread(task: asyncio.Task[Any]) -> bool:
    """Whether `block` has started the task, which is the current one."""
    return _serving.get() == id(task)


async def on_loop(loop: asyncio.AbstractEventLoop, start: Callable[[], Awaitable[T]]) -> T:
    """Calls `start` on that loop, which need not be this one, and waits for its result."""
    if asyncio.get_running_loop() is loop:
        return await start()

    async def run() -> T:
        return await start()

    future = asyncio.run_coroutine_threadsafe(run(), loop)
    timers: list[asyncio.TimerHandle] = []
    contextvars.Context().run(_keep_checking, future, loop, timers)  # A run must not take a timer for its own.
    try:
        return await asyncio.wrap_future(future)
    finally:
        for timer in timers:
            timer.cancel()


def _keep_checking(
    future: concurrent.futures.Future[Any], loop: asyncio.AbstractEventLoop, timers: list[asyncio.TimerHandle]
) -> None:
    if not _is_over(future, loop):
        timers[:] = [asyncio.get_running_loop().call_later(_CLOSED_CHECK_SECONDS, _keep_checking, future, loop, timers)]


def outside_run(function: Callable[[], T]) -> T:
    """Calls a function in a thread that has no event loop and belongs to no run, and waits for it."""
    return _pool().submit(contextvars.Context().run, function).result()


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


def _pool() -> concurrent.futures.ThreadPoolExecutor:
    return _pool_of(os.getpid())


@functools.cache
def _pool_of(process: int) -> concurrent.futures.ThreadPoolExecutor:
    """One for each process: after a fork, the parent's pool would give work to threads that no longer exist."""
    # Threads start on demand. A small pool would deadlock, because a handler's thread waits for its steps' threads.
    return concurrent.futures.ThreadPoolExecutor(max_workers=4096, thread_name_prefix="meshnode")


def _submit_to_daemon(function: Callable[[], T]) -> concurrent.futures.Future[T]:
    future: concurrent.futures.Future[T] = concurrent.futures.Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(function())
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, name="meshnode-turn", daemon=True).start()
    return future


def _in_thread(
    context: contextvars.Context,
    function: Callable[[], T],
    submit: Callable[[Callable[[], T]], concurrent.futures.Future[T]] | None = None,
) -> Awaitable[T]:
    def run() -> T:
        try:
            return context.run(function)
        except StopIteration as error:
            # A future cannot carry StopIteration, and would never complete.
            raise RuntimeError("the function raised StopIteration") from error

    if (observer := current_observer.get()) is not None:
        observer.leave()  # The task only waits from here on.
    return asyncio.wrap_future((submit or _pool().submit)(run))
