"""Ends an execution without ending its run, once the steps in progress are recorded. Another execution replays it."""

from __future__ import annotations

import asyncio

from ._execution import Execution
from ._order import Order
from ._scope import current_scope

_POLL_SECONDS = 0.02


async def hand_over_if_signaled(execution: Execution, error: BaseException) -> None:
    """Leaves the run to the next worker, and does not return, if the error may come from this worker's stop."""
    if execution.frame.get("ephemeral") or not await execution.children.were_stopped(error):
        return
    if not execution.children.has_own:
        name = type(error).__name__
        execution.warn("", f"{name} was not recorded, since a signal had ended a process of the worker")
    if (scope := current_scope.get()) is not None:
        execution.busy_scopes.difference_update(scope.chain())
    # The other steps may finish, until the drain times out and stops the execution.
    while not execution.is_stopped and (execution.busy_scopes or _is_recording(execution)):
        await asyncio.sleep(_POLL_SECONDS)
    execution.stop()
    raise asyncio.CancelledError


async def replay_again(execution: Execution) -> None:
    """Ends the execution, and forgets the events that it has not sent. Returns if that would repeat a step."""
    if (order := execution.order) is None or not _has_only_plain_steps(execution):
        return
    order.pause()
    order.unsent.clear()
    while not execution.is_stopped and (execution.busy_scopes or _awaits_work(execution, order)):
        if not _has_only_plain_steps(execution):
            break
        await asyncio.sleep(_POLL_SECONDS)
    execution.send_note([])  # A run fails after some executions that have recorded nothing.
    execution.stop()
    raise asyncio.CancelledError


def _is_recording(execution: Execution) -> bool:
    return any(each.kind == "end" for each in execution.requests.values())


def _has_only_plain_steps(execution: Execution) -> bool:
    return all(scope.is_plain_step for scope in execution.busy_scopes)


def _awaits_work(execution: Execution, order: Order) -> bool:
    work = (key for key, each in execution.requests.items() if each.kind in ("step", "end", "chat", "mcp", "search"))
    return order.is_live and any(order.outcome_of(key) is None and key not in execution.canceled for key in work)
