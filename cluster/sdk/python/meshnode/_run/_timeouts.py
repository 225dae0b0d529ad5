"""Gives a position to the timeouts of asyncio's `wait_for`, `timeout`, `wait` and `as_completed`, and to anyio's.

A replay fires them there, and at no other time. A timeout is known by its scope, by the number of keys that the scope
had given out when it fired, and by the number of the scope's timeouts inside it. I/O has no position, so a replay also
waits until as many of the scope's timeouts have begun and tasks have ended as before, or the time is really over.
"""

from __future__ import annotations

import asyncio
import functools
import weakref
from typing import Any

from ._execution import Execution
from ._format import Format
from ._order import OVERDUE, Action, Order
from ._positions import Position
from ._scope import Scope, Timer
from ._wakeups import Wakeups

TIMEOUT = "timeout"
_NEEDS_MAX = 16
_TURNS_MAX = 32


class Timeouts:
    """The tasks and timeouts of one execution."""

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self.tasks: weakref.WeakKeyDictionary[asyncio.Task[Any], Scope] = weakref.WeakKeyDictionary()
        self.is_ordered = execution.is_ordered
        self.has_branches = False
        """The handler has created a task."""
        self._wakeups: Wakeups | None = None
        self._held: dict[Timer, None] = {}
        self.format = Format(execution)
        execution.on_stop.append(self._release)

    def wakeups_for(self, scope: Scope) -> Wakeups | None:
        """None if anyio's cancels in this scope are left as they are."""
        if (order := self._execution.order) is None or scope.is_plain_step or not self.format.is_current(scope):
            return None
        self.format.note_departure(scope)
        self._wakeups = self._wakeups or Wakeups(order)
        return self._wakeups

    def note_foreign_task(self) -> None:
        text = "the event loop's task factory keeps or changes its tasks, so a replay may see them in another order"
        self._execution.warn_once(text)

    def note_callback(self) -> None:
        if self._execution.order is not None:
            self._execution.order.is_stirring = True

    def must_wait(self, timer: Timer) -> bool:
        """A step whose end is being recorded has had its effect, so it completes. One that is held up is not late."""
        execution = self._execution
        if execution.is_stopped or not timer.is_active:
            return False
        if execution.undo is not None and execution.undo.suspends(timer.scope):
            return True
        if execution.replay_waits.expects_stall and not timer.scope.is_plain_step:
            return True
        if timer.scope.step is not None and timer.scope.step.key in execution.stalled_steps:
            return True
        return any(each.kind == "end" and timer.scope in each.scopes for each in execution.requests.values())

    def note_timer(self, timer: Timer) -> None:
        if (order := self._execution.order) is not None:
            order.take(TIMEOUT, timer.scope.prefix, functools.partial(_action, order, timer.scope))

    def expire(self, timer: Timer) -> None:
        execution, scope = self._execution, timer.scope
        order = execution.order
        if order is None or not self.is_ordered or execution.is_stopped:
            return timer.fire()
        if scope.is_plain_step:
            return self._fire_at_rest(timer, 0 if timer.is_foreign else _TURNS_MAX)
        # A library's timeout around its own I/O need not exist in a replay.
        if timer.is_foreign and not timer.has_steps and not self._open_steps(scope):
            return timer.fire()
        events = order.events.get((TIMEOUT, scope.prefix))
        may_lack_event = timer.was_overdue and not timer.has_steps and not (events and events[0].data[0] == scope.taken)
        kind = OVERDUE if may_lack_event else TIMEOUT

        def fire() -> None:
            self._held.pop(timer, None)
            if self.must_wait(timer) or (kind == OVERDUE and timer.has_steps):
                timer.expire()
            elif timer in (timers := _pending(scope)):
                data = [scope.taken, timers.index(timer), timer.number, scope.open_tasks]
                order.record(TIMEOUT, scope.prefix, self._open_steps(scope), data)
                timer.fire()

        self._held[timer] = None
        order.happen(kind, scope.prefix, fire)

    def _fire_at_rest(self, timer: Timer, turns: int, callbacks: int = -1) -> None:
        """The step's function may be about to take its first step, and the timeout then needs a position."""
        if (step := timer.scope.step) is None or step.has_steps or step.key in self._execution.stalled_steps:
            timer.expire()
        elif not turns or step.callbacks == callbacks:
            timer.fire()
        else:
            self._execution.loop.call_soon(self._fire_at_rest, timer, turns - 1, step.callbacks + 1)

    def _release(self) -> None:
        """A task may outlive the execution."""
        for timer in self._held:
            self._execution.loop.call_soon(timer.fire)

    def note_activity(self, scope: Scope | None) -> None:
        """A request was sent or answered."""
        for timer in scope.active_timers() if scope else ():
            timer.has_steps = True

    def note_cancel(self, key: str) -> None:
        """The handler has canceled a step."""

    def note_canceled(self, key: str) -> None:
        """The node has answered that an earlier execution canceled the step."""
        self._execution.watch_replay()

    def _open_steps(self, scope: Scope) -> list[str]:
        execution = self._execution
        waits = [key for key, each in execution.requests.items() if each.has_position and scope in each.scopes]
        busy = [each.step.key for each in execution.busy_scopes if each.step and scope in each.chain()[1:]]
        return (waits + sorted(busy))[-_NEEDS_MAX:]


def _pending(scope: Scope) -> list[Timer]:
    """The innermost first."""
    return [timer for timer in reversed(scope.timers) if timer.is_active and not timer.has_fired]


def _action(order: Order, scope: Scope, event: Position) -> Action | None:
    (taken, depth, number, open_tasks), timers = event.data, _pending(scope)
    if scope.taken > taken:  # What it limited was I/O, and faster this time.
        return lambda: None
    if scope.taken < taken or depth >= len(timers) or not order.asked.issuperset(event.needs):
        return None
    timer = timers[int(depth)]
    return timer.fire if timer.has_expired or (timer.number >= number and scope.open_tasks <= open_tasks) else None
