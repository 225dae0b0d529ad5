"""Step keys for the threads that a handler starts.

A pool gives work to whichever thread is free, so each job of a `ThreadPoolExecutor` has a scope, numbered by its
submission. Other threads have no such order, and must not share the name of a step.
"""

from __future__ import annotations

import asyncio
import contextvars
import functools
import logging
import re
import sys
import threading
import traceback
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from types import FrameType
from typing import Any

from .._errors import from_wire
from .._state._intercept import within
from .._threads import block
from ._execution import Execution
from ._scope import Scope, current_scope, escaped, key_observers

log = logging.getLogger("meshnode")
_PATCH = "patch:meshnode.threads"
_JOB = "thread."
_COUNTED = re.compile(r"([^/#]+)#(\d+)")
_FORWARDERS = ("asyncio.base_events", within.__module__)
# These execute a call that a task awaits, or a job that has a scope.
_POOLS = ("concurrent.futures.", "anyio.")


class _Job(threading.local):
    """Not a context variable, since the job enters a context that was copied before its submission."""

    submitter: Scope | None = None
    scope: Scope | None = None


_job = _Job()
_unordered: contextvars.ContextVar[tuple[Execution, Scope, threading.Thread] | None] = contextvars.ContextVar(
    "meshnode_thread", default=None
)


@functools.cache
def number_pool_jobs() -> None:
    """Call it before a `FileSystem` wraps `submit` too, since that restores what it has found."""
    submit: Callable[..., Future[Any]] = ThreadPoolExecutor.submit

    @functools.wraps(submit)
    def numbered(pool: ThreadPoolExecutor, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        submitter = current_scope.get()
        # The jobs of an InterpreterPoolExecutor are pickled, and have no context.
        is_isolated = type(pool).__module__ == "concurrent.futures.interpreter"
        if submitter is None or is_isolated or _is_awaited(sys._getframe(1), submitter.package):
            return submit(pool, function, *args, **kwargs)
        outer = _job.scope if _job.scope and _job.submitter is submitter else submitter
        scope = outer.numbered(f"{_JOB}{escaped(_name_of(function, args))}.")
        return submit(pool, _run_job, submitter, scope, functools.partial(function, *args, **kwargs))

    ThreadPoolExecutor.submit = numbered  # type: ignore[method-assign, assignment]


def enter_thread(execution: Execution, *, is_composite: bool = False) -> None:
    """Call it in a thread before that takes a key. A composite call, such as a chat, records steps below its key."""
    scope = current_scope.get()
    if scope is None or asyncio._get_running_loop() is execution.loop:
        return
    is_job = _job.submitter is scope
    if not is_job and _is_pool_thread():
        return

    def decision() -> asyncio.Future[bool]:
        if scope.separates_threads is None:
            deciding = _may_separate(execution, scope, is_composite)
            scope.separates_threads = contextvars.Context().run(asyncio.create_task, deciding)
        return asyncio.shield(scope.separates_threads)

    if not block(execution.loop, decision):
        return
    if is_job:
        current_scope.set(_job.scope)
    else:
        _unordered.set((execution, scope, threading.current_thread()))


async def _may_separate(execution: Execution, scope: Scope, is_composite: bool) -> bool:
    """False if the SDK 0.2.0 may have recorded the steps of these threads. Under new keys they would be repeated."""
    if execution.frame.get("ephemeral") or not execution.has_deploys:
        return bool(execution.frame.get("ephemeral"))
    patch = scope.prefix + _PATCH
    answer = await execution.request("peek", patch, {})
    if answer["type"] != "result":
        if (keys := await execution.begun_keys()) is None:
            # The node's answer to a patch covers only the keys of the patch's own branch.
            is_new = execution.frame.get("attempt", 1) == 1 or not (scope.prefix or is_composite)
        else:
            own = [key.removeprefix(scope.prefix) for key in keys if key.startswith(scope.prefix)]
            counted = filter(None, map(_COUNTED.match, own))
            if any(key.startswith(_JOB) and not _COUNTED.match(key) for key in own):
                return True
            is_new = all(scope.has_taken(each[1], int(each[2])) for each in counted)
        if is_new:
            answer = await execution.request("patch", patch, {})
    if answer.get("error"):
        raise from_wire(answer["error"])
    if not answer.get("value"):
        log.warning(
            "the threads of run %s share their step keys, since an older SDK may have recorded them; "
            "a replay can swap the results of steps that have the same name",
            execution.frame.get("run"),
        )
    return bool(answer.get("value"))


def _refuse_shared_name(scope: Scope, key: str) -> None:
    if (caller := _unordered.get()) is None or caller[1] is not scope:
        return
    (execution, _, thread), name = caller, key.removeprefix(scope.prefix).rpartition("#")[0]
    earlier, beside = scope.threads.get(name, (thread, []))
    scope.threads[name] = (thread, threading.enumerate())
    if earlier is not thread and (earlier.is_alive() or thread in beside):
        execution.awaits.refusal = RuntimeError(
            f"several threads take a step named '{name}', so a replay could swap their results; "
            "use ctx.sequence or a ThreadPoolExecutor, or give each step a name of its own"
        )
        execution.awaits.check()


def _run_job(submitter: Scope, scope: Scope, function: Callable[[], Any]) -> Any:
    _job.submitter, _job.scope = submitter, scope
    try:
        return function()
    finally:
        _job.submitter = _job.scope = None


def _is_awaited(caller: FrameType, package: str) -> bool:
    """Whether the job only continues a task, which has a scope already, as for `asyncio.to_thread`."""
    modules = (str(frame.f_globals.get("__name__")) for frame, _ in traceback.walk_stack(caller))
    origin = next((each for each in modules if not each.startswith(_FORWARDERS)), "").partition(".")[0]
    return origin == "meshnode" or (origin != package and asyncio._get_running_loop() is not None)


def _is_pool_thread() -> bool:
    frames = traceback.walk_stack(sys._getframe())
    return any(frame.f_globals.get("__name__", "").startswith(_POOLS) for frame, _ in frames)


def _name_of(function: Any, arguments: tuple[Any, ...]) -> str:
    """Jobs are counted by function, so that those of a library shift no other's number."""
    if isinstance(function, functools.partial):
        return _name_of(function.func, function.args + arguments)
    if function is within:
        return _name_of(arguments[1], arguments[2:])
    if arguments and isinstance(getattr(function, "__self__", None), contextvars.Context):
        return _name_of(arguments[0], arguments[1:])
    return str(getattr(function, "__name__", type(function).__name__))


key_observers.append(_refuse_shared_name)
