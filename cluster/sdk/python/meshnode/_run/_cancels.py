"""Gives the cancel of a step a position.

A step's function may take any time to stop, or may not stop at all, and a replay does not execute it.
"""

from __future__ import annotations

import asyncio
from typing import Any

from .._network._connection import Frame
from ._execution import Execution
from ._order import CANCEL, Action
from ._positions import Position
from ._scope import Scope
from ._step_changes import StepChanges

_IGNORED = "ignored"
_POLL_SECONDS = 0.002


def cancel_count(task: asyncio.Task[Any] | None = None) -> int:
    """How often the task, by default the current one, was canceled from outside."""
    task = task or asyncio.current_task()
    cancelling = getattr(task, "cancelling", None)
    if cancelling is None:
        return int(getattr(task, "cancels", 0))
    count: int = cancelling()
    return count and max(0, count - getattr(task, "stale_cancels", 0))


def is_leaked_cancel(execution: Execution, scope: Scope, cancels: int) -> bool:
    """Whether a `CancelledError` comes from something that a step awaited, and not from a cancel of the step.

    `cancels` is the task's count from when the function began.
    """
    task = asyncio.current_task()
    is_counted = hasattr(task, "cancelling") or hasattr(task, "cancels")
    is_passed_over = execution.undo is not None and not execution.undo.contains(scope)
    return is_counted and cancel_count(task) <= cancels and not execution.is_stopped and not is_passed_over


def note_ignored(execution: Execution, key: str) -> None:
    """The step's function has caught a cancel, and ends in its own way."""
    if execution.order is not None and execution.is_ordered and not execution.is_stopped:
        execution.order.record(_IGNORED, key, [key])
        execution.order.flush()


def was_ignored(execution: Execution, key: str) -> bool:
    if (order := execution.order) is None or not order.events or not order.take(_IGNORED, key, lambda _: lambda: None):
        return False
    return order.has_recorded(key) and not order.events.get((CANCEL, key))


async def cancel_step(
    execution: Execution, key: str, changes: StepChanges, cancel: asyncio.CancelledError, *, has_ended: bool
) -> Frame | None:
    """Returns at the cancel's position. In a replay, it returns the result of a step that has ended all the same."""
    order = execution.order
    if order is None or not execution.is_ordered or execution.is_stopped:
        if not has_ended:
            execution.cancel(key)
        return None
    reached = asyncio.Event()
    recorded: Frame = {}

    def take(event: Position) -> Action | None:
        recorded.update(event.data or {})
        return None if key in order.unanswered else reached.set

    def happen() -> None:
        if key in order.unanswered:
            execution.loop.call_later(_POLL_SECONDS, order.happen, CANCEL, key, happen)
        else:
            order.record(CANCEL, key, [key], None if has_ended else changes.cancel_fields() or None)
            reached.set()

    if not order.take(CANCEL, key, take):
        order.happen(CANCEL, key, happen)
    execution.on_stop.append(reached.set)
    while not reached.is_set():
        try:
            await reached.wait()
        except asyncio.CancelledError as later:
            # The caller raises the first cancel, and anyio recognizes its own by the message.
            cancel.args = cancel.args or later.args
    execution.on_stop.remove(reached.set)
    await changes.replay_cancel(recorded)
    if not (is_recorded := order.has_recorded(key)) and not has_ended:
        execution.cancel(key)
    answer = order.outcome_of(key) if is_recorded else None
    return answer if answer and answer["type"] == "result" else None
