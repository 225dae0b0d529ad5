"""Keeps a replay from hanging when the function does not reach what the journal has next."""

from __future__ import annotations

import asyncio
import contextvars
from typing import Any

from ._execution import Execution
from ._order import Order
from ._positions import OUTCOME, Need, Position

_POLL_SECONDS = 0.1
# Code between steps may wait for real I/O.
_DEADLINE_SECONDS = 10
# If changed code takes another step in the same branch.
_CHANGED_SECONDS = 2
# If all tasks wait for steps, or the order is only a hint.
_SHORT_SECONDS = 0.5
# If nothing is held back, and tasks wait for a queue or an event, which another run may be using.
_DEADLOCK_SECONDS = 30
# How long `asyncio.sleep` puts the deadline off: in a task that leads to the missing step, and in any other.
_SLEEP_SECONDS_MAX = {True: 3600, False: 20}


class Watchdog:
    def __init__(self, execution: Execution, order: Order) -> None:
        self._execution, self._order = execution, order
        self._handle: asyncio.TimerHandle | None = None
        self._progress = (-1, -1)
        self._polls = self._awake = self._blocked = 0
        """Since the last progress: all polls, and the latest ones without a sleep, and with all tasks blocked. Time in
        which a handler blocks the loop does not count."""

    def start(self) -> None:
        if self._handle is None:
            self._handle = contextvars.Context().run(self._execution.loop.call_later, _POLL_SECONDS, self._poll)

    def _poll(self) -> None:
        execution, order, self._handle = self._execution, self._order, None
        canceled = sorted(execution.canceled & execution.requests.keys()) if execution.is_ordered else []
        if execution.is_stopped or execution.is_stalled or (order.is_live and not canceled):
            return
        self.start()
        missing, progress = order.missing(), (order.handed_out, len(order.asked))
        only_waits = canceled and len(canceled) == len(execution.requests) and not execution.busy_tasks
        if progress != self._progress or order.unanswered or not (missing or only_waits):
            self._progress, self._polls, self._awake, self._blocked = progress, 0, 0, 0
            return
        self._polls += 1
        self._awake = 0 if self._sleeps(missing.key if missing else canceled[0]) else self._awake + 1
        self._blocked = self._blocked + 1 if self._all_wait() else 0
        if missing is not None:
            self._check(missing)
        elif execution.undo is None and self._is_overdue(is_changed=execution.has_changed):
            scope = execution.requests[canceled[0]].scope
            if scope is not None and (timers := scope.active_timers()):
                return timers[0].expire()
            code = "the earlier code" if execution.has_changed else "an earlier execution"
            execution.report_stall(canceled[0], f"the code waits for step {canceled[0]}, which {code} canceled")

    def _check(self, missing: Position) -> None:
        execution, order, key = self._execution, self._order, missing.key
        recorded, new = order.waiting()
        rival = next((each for each in new if each.rpartition("/")[0] == key.rpartition("/")[0]), None)
        if recorded is None and not new and not execution.requests:
            if self._awake * _POLL_SECONDS >= _DEADLOCK_SECONDS and self._all_wait(for_queues=True):
                execution.report_stall(key, f"the code waits for a queue or an event where the journal has step {key}")
            return
        if not self._is_overdue(is_changed=execution.has_changed and rival is not None):
            return
        self._progress = (-1, -1)
        if missing.need is not Need.REQUIRED:
            place = key.rpartition("/")[0] if execution.is_ordered else ""
            is_outcome = missing.kind == OUTCOME
            return order.give_up(
                lambda each: (
                    each.need is Need.LIKELY and (each.key.startswith(place) if is_outcome else each.key == key)
                )
            )
        other = rival or recorded or next(iter(new or execution.requests))
        action = "takes the new step" if other in new else "waits for step"
        reason = f"the code {action} {other} where the journal has step {key}"
        if execution.handler.is_strict:
            return execution.report_stall(key, reason)
        if rival is None:  # Otherwise the node stalls the run.
            execution.warn(key, f"{reason}, so the replay goes on in another order")
        order.give_up(lambda _: True)

    def _is_overdue(self, is_changed: bool) -> bool:
        if (self._blocked if self._execution.is_ordered else self._polls) * _POLL_SECONDS >= _SHORT_SECONDS:
            return True
        return self._awake * _POLL_SECONDS >= (_CHANGED_SECONDS if is_changed else _DEADLINE_SECONDS)

    def _sleeps(self, key: str) -> bool:
        now = self._execution.loop.time()
        since = now - self._polls * _POLL_SECONDS
        return any(
            not task.done() and now < scope.sleeps_until < since + _SLEEP_SECONDS_MAX[key.startswith(scope.prefix)]
            for task, scope in self._execution.timeouts.tasks.items()
        )

    def _all_wait(self, *, for_queues: bool = False) -> bool:
        """Whether each task waits for the node or for other tasks, so that none will move by itself."""
        tasks = {task for task in self._execution.timeouts.tasks if not task.done()}
        own = tasks | {each.answer for each in self._execution.requests.values()}

        def is_own(future: Any) -> bool:
            parts = getattr(future, "_children", None)
            return future in own or (parts is not None and all(each.done() or is_own(each) for each in parts))

        return all(is_own(getattr(task, "_fut_waiter", None)) or (for_queues and _in_queue(task)) for task in tasks)


def _in_queue(task: asyncio.Task[Any]) -> bool:
    coroutine: Any = task.get_coro()
    while hasattr(inner := getattr(coroutine, "cr_await", None), "cr_frame"):
        coroutine = inner
    return getattr(coroutine, "__qualname__", "") in ("Queue.get", "Queue.join", "Event.wait", "Condition.wait")
