"""Follows a run's code into the threads that it starts, and into the jobs that it gives to a `ThreadPoolExecutor`."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from types import FrameType, FunctionType, MethodType
from typing import Any

from .. import _patches
from .._actors._turn import current_turn, in_turn
from .._state._intercept import within
from .._threads import block, current_observer, observed, setting
from ._client_calls import recording_job, refusing_job
from ._items import bound_values
from ._lingering import current_lingering
from ._scope import Scope, current_scope
from ._thread_keys import Job, current_keys

_FORWARDERS = ("asyncio.base_events", within.__module__, __name__)
# Their threads execute jobs, or calls that a task awaits.
_POOLS = ("concurrent", "anyio")
_VALUES_MAX = 100


class _Current(threading.local):
    """Not a context variable, since a job enters a context that was copied before its submission."""

    job: Job | None = None


_current = _Current()


@functools.cache
def follow_jobs() -> None:
    """Call it before a `FileSystem` wraps the same methods, since that restores what it has found."""
    _patches.wrap_threads(_following_submit, _following_start)


def _following_submit(submit: Callable[..., Future[Any]]) -> Callable[..., Future[Any]]:
    @functools.wraps(submit)
    def submit_job(pool: ThreadPoolExecutor, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        # The jobs of an InterpreterPoolExecutor are pickled, and have no context.
        if type(pool).__module__ == "concurrent.futures.interpreter":
            return submit(pool, function, *args, **kwargs)
        if (scope := current_scope.get()) is None or current_observer.get() is None:
            return submit(pool, in_turn(function), *args, **kwargs)
        call, origin = functools.partial(function, *args, **kwargs), _origin(sys._getframe())
        # These only continue a task or a graph's node, which has keys of its own.
        is_awaited = origin in ("meshnode", "langgraph") or (origin != scope.package and asyncio._get_running_loop())
        job = None if is_awaited else _job(scope, call)
        future = submit(pool, _run, job, current_observer.get(), recording_job(call))
        if (lingering := current_lingering.get()) is not None:
            lingering.add(future)
        if (keys := current_keys.get()) and asyncio._get_running_loop() is keys.loop and not scope.is_plain_step:
            # Behind asyncio's own callback, so that the task which awaits the job goes on before the next outcome.
            keys.loop.call_soon(future.add_done_callback, keys.note_end, context=contextvars.Context())
        return future

    return submit_job


def _following_start(start: Callable[[Any], None]) -> Callable[[Any], None]:
    @functools.wraps(start)
    def start_job(thread: Any) -> None:
        scope, observer = current_scope.get(), current_observer.get()
        if scope is not None and observer is not None and _origin(sys._getframe()) not in _POOLS:
            target = functools.partial(getattr(thread, "_target", None) or thread.run, *getattr(thread, "_args", ()))
            # A library's thread may serve other runs too, unless it is started for one of the handler's functions.
            is_own = _origin(sys._getframe()) == scope.package or _carries_code_of(scope.package, thread)
            run = recording_job(thread.run, is_pooled=False) if is_own else refusing_job(thread.run)
            thread.run = functools.partial(_run, _job(scope, target), observer, run, is_pooled=False)
        elif current_turn.get() is not None and _origin(sys._getframe()) not in _POOLS:
            thread.run = in_turn(thread.run)
        start(thread)

    return start_job


@contextlib.contextmanager
def thread_call(name: str, *given: Any) -> Iterator[None]:
    """Surrounds a call that takes keys. In a thread that runs beside others, it gets a scope of its own."""
    keys, scope, job = current_keys.get(), current_scope.get(), _current.job
    if keys is None or scope is None or scope.thread == threading.get_ident() or (job is None and _is_pool_thread()):
        yield
        return
    if asyncio._get_running_loop() is keys.loop:
        yield
        return
    caller = job if job is not None and job.keys is keys else keys.stranger
    claim = caller.claim(name, given)
    with caller.calling():
        prefix = block(keys.loop, lambda: keys.prefix_for(scope, claim))
        with setting(current_scope, Scope(scope.package, scope.timeouts, prefix, scope)):
            yield


def job_name(scope: Scope) -> str:
    """That of this thread's job, if it runs beside the thread of the scope."""
    return _current.job.name if _current.job and scope.thread != threading.get_ident() else ""


def _job(scope: Scope, call: Callable[[], Any]) -> Job | None:
    keys, outer = current_keys.get(), _current.job
    if keys is None:
        return None
    return keys.job(scope, outer if outer and outer.keys is keys else None, *_unwrapped(call, ()))


def _run(job: Job | None, observer: Any, function: Callable[[], Any], is_pooled: bool = True) -> Any:
    _current.job = job
    try:
        with job.running() if job else contextlib.nullcontext(), observed(observer, is_job=is_pooled):
            return function()
    finally:
        _current.job = None


def _origin(frame: FrameType) -> str:
    modules = (str(each.f_globals.get("__name__")) for each, _ in traceback.walk_stack(frame))
    return next((each for each in modules if not each.startswith(_FORWARDERS)), "").partition(".")[0]


def _carries_code_of(package: str, thread: threading.Thread) -> bool:
    """Whether a function of the package is among the thread's attributes, its arguments, or what those have bound."""
    values: list[Any] = [thread.run, *vars(thread).values()]
    for index, value in enumerate(values):
        if index == _VALUES_MAX:
            break
        # `isinstance` would execute the code of a lazy proxy.
        kind: type = type(value)
        if kind in (FunctionType, MethodType) and str(value.__module__).partition(".")[0] == package:
            return True
        if kind in (tuple, list, dict):
            values += list(value.values() if kind is dict else value)[:_VALUES_MAX]
        elif issubclass(kind, FunctionType | MethodType | functools.partial):
            values += bound_values(value)
    return False


def _is_pool_thread() -> bool:
    frames = traceback.walk_stack(sys._getframe())
    return any(str(frame.f_globals.get("__name__")).partition(".")[0] in _POOLS for frame, _ in frames)


def _unwrapped(function: Any, arguments: tuple[Any, ...]) -> tuple[Any, tuple[Any, ...]]:
    if isinstance(function, functools.partial):
        return _unwrapped(function.func, (*function.args, *arguments, *function.keywords.values()))
    if function is within:
        return _unwrapped(arguments[1], arguments[2:])
    if arguments and isinstance(getattr(function, "__self__", None), contextvars.Context):
        return _unwrapped(arguments[0], arguments[1:])
    return function, arguments
