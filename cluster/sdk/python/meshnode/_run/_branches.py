"""Concurrent branches whose outcome is the same in a replay."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from .._errors import ContinueAsNew
from .._values import _json
from ._execution import Execution
from ._scope import Scope
from ._steps import run_step

Start = Awaitable[Any] | Callable[[], Awaitable[Any]]
# A run may have 250 steps in progress. This leaves room for those beside the branches.
_RUNNING_MAX = 200


async def run_branches(execution: Execution, scope: Scope, key: str, starts: Sequence[Start], kind: str) -> Any:
    """All results in order for a `sequence` or `zip`, or the first success for a `race`.

    When one branch decides the outcome, by winning or by failing, the others are canceled and its number is recorded.
    A replay then executes only that branch.
    """
    room = asyncio.Semaphore(len(starts) if kind == "race" else _RUNNING_MAX)

    async def branch(number: int) -> Any:
        execution.enter(scope.below(f"{key}/{number}"))
        start = starts[number]
        async with room:
            with execution.containing_exit():
                return await (start() if callable(start) else start)

    try:
        recorded = await execution.request("peek", key, {})
        decided = _json.decode(recorded["value"]) if recorded.get("value") else None
        # If the code has changed, the digest stalls the run below.
        numbers = range(len(starts)) if decided is None else [decided] if decided < len(starts) else []
        tasks = {asyncio.create_task(branch(number)): number for number in numbers}
        if execution.undo is not None and decided is not None:
            # The branches that were canceled may have steps to undo.
            for other in range(len(starts)):
                if other != decided:
                    execution.undo.keep(asyncio.create_task(branch(other)))
        decisive = await _first_decisive(list(tasks), kind == "race")
    finally:
        for start in starts if execution.undo is None else ():
            if inspect.iscoroutine(start) and inspect.getcoroutinestate(start) == inspect.CORO_CREATED:
                # The calls that were prepared for this branch go with it.
                execution.awaits.pending.clear()
                start.close()
    if decisive is None and decided is None:
        return (tuple if kind == "zip" else list)(task.result() for task in tasks)

    for task in reversed(tasks) if kind == "race" else ():
        # A signal that has lost the race stays for the next wait.
        if task is not decisive and not task.cancelled() and task in execution.last_receives:
            execution.cancel(execution.last_receives[task])

    async def number() -> int | None:
        return tasks[decisive] if decisive else None

    await run_step(execution, scope, key, {"kind": kind, "digest": _json.digest((len(starts),), {})}, number)
    if decisive is None:
        raise RuntimeError(f"branch {decided} of '{key}' failed in an earlier execution, but not in this one")
    return decisive.result()


async def _first_decisive(tasks: list[asyncio.Task[Any]], is_race: bool) -> asyncio.Task[Any] | None:
    """The first success of a race, or else the first failure. All tasks have ended when it returns."""
    ended: asyncio.Queue[asyncio.Task[Any]] = asyncio.Queue()
    for task in tasks:
        task.add_done_callback(ended.put_nowait)
    first_failure = None
    try:
        for _ in tasks:
            task = await ended.get()
            has_failed = task.cancelled() or task.exception() is not None
            if has_failed != is_race or (not task.cancelled() and isinstance(task.exception(), ContinueAsNew)):
                return task
            if has_failed:
                first_failure = first_failure or task
        return first_failure
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
