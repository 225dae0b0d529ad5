"""Concurrent branches whose outcome is the same in a replay."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from .._errors import ContinueAsNew
from .._values import _json
from ._awaits import Call
from ._cancels import cancel_count
from ._execution import Execution
from ._scope import Scope
from ._steps import run_step

Start = Awaitable[Any] | Callable[[], Awaitable[Any]]
# The branches that run at once without a given limit. Journals depend on it, since it decides when steps begin.
_RUNNING_MAX = 200


async def run_branches(
    execution: Execution, scope: Scope, key: str, starts: Sequence[Start], kind: str, limit: int | None = None
) -> Any:
    """All results in order for a `sequence` or `zip`, or the first success for a `race`.

    When one branch decides the outcome, by winning or by failing, the others are canceled and its number is recorded.
    A replay then waits for that branch, so that I/O outside steps cannot change the decision.
    """
    room = asyncio.Semaphore(len(starts) if kind == "race" else limit or _RUNNING_MAX)
    scopes = [scope.below(f"{key}/{number}") for number in range(len(starts))]
    signals = [scopes[number] for number, start in enumerate(starts) if _is_receive(start)]

    async def branch(number: int) -> Any:
        execution.enter(scopes[number])
        start = starts[number]
        await room.acquire()
        # With a limit, nothing begins in place of a failure. Without one, a journal may have such a step.
        makes_room = limit is None
        try:
            with execution.containing_exit():
                result, makes_room = await (start() if callable(start) else start), True
                return result
        finally:
            if makes_room:
                room.release()

    try:
        recorded = await execution.request("peek", key, {})
        decided = _json.decode(recorded["value"]) if recorded.get("value") else None
        # If the code has changed, the digest stalls the run below.
        numbers = range(len(starts)) if decided is None else [decided] if decided < len(starts) else []
        # Without positions, a replay could not tell how far the other branches came.
        if execution.is_ordered and numbers:
            numbers = range(len(starts))
        tasks = {asyncio.create_task(branch(number)): number for number in numbers}
        if execution.undo is not None and decided is not None and not execution.is_ordered:
            # The branches that were canceled may have steps to undo.
            for other in range(len(starts)):
                if other != decided:
                    execution.undo.keep(asyncio.create_task(branch(other)))
        known = next((task for task, number in tasks.items() if number == decided), None)
        decisive = await _first_decisive(list(tasks), kind == "race", known)
    except asyncio.CancelledError:
        _give_back(execution, scopes if kind == "race" else signals)
        raise
    finally:
        for start in starts if execution.undo is None else ():
            if inspect.iscoroutine(start) and inspect.getcoroutinestate(start) == inspect.CORO_CREATED:
                # The calls that were prepared for this branch go with it.
                execution.awaits.pending.clear()
                start.close()
    if decisive is None and decided is None:
        return (tuple if kind == "zip" else list)(task.result() for task in tasks)

    own = scopes[tasks[decisive]] if decisive else None
    _give_back(
        execution, [each for each in (scopes if kind == "race" else signals) if each is not own], is_decided=True
    )

    async def number() -> int | None:
        return tasks[decisive] if decisive else None

    await run_step(execution, scope, key, {"kind": kind, "digest": _json.digest((len(starts),), {})}, number)
    if decisive is None:
        raise RuntimeError(f"branch {decided} of '{key}' failed in an earlier execution, but not in this one")
    return decisive.result()


def _is_receive(start: Start) -> bool:
    return isinstance(start, Call) and start.method == "receive"


def _give_back(execution: Execution, branches: list[Scope], *, is_decided: bool = False) -> None:
    """The signals of branches whose results nobody gets stay for the next waits.

    A task that outlives its branch keeps its signals, or it would receive them twice.
    """
    if not execution.received or not (is_decided or execution.is_ordered):
        return
    lost, tasks = set(branches), execution.timeouts.tasks if execution.is_ordered else {}
    alive = {scope for task, scope in tasks.items() if not task.done() and not cancel_count(task)}
    # Without an order, the node puts each at the front of its queue.
    for key, scope in list(execution.received.items())[:: -1 if execution.order is None else 1]:
        if next((each for each in scope.chain() if each in lost or each in alive), None) in lost:
            execution.cancel(key)


async def _first_decisive(
    tasks: list[asyncio.Task[Any]], is_race: bool, known: asyncio.Task[Any] | None
) -> asyncio.Task[Any] | None:
    """The first success of a race, or else the first failure. All tasks have ended when it returns.

    If an earlier execution has decided, only the `known` task counts.
    """
    ended: asyncio.Queue[asyncio.Task[Any]] = asyncio.Queue()
    for task in tasks:
        task.add_done_callback(ended.put_nowait)
    first_failure = None
    try:
        for _ in tasks:
            task = await ended.get()
            if known is not None and task is not known:
                continue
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
