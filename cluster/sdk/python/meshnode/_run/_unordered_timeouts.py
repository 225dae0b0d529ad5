"""Timeouts in a run without an exact order, such as an ephemeral one, where they have no position.

The node answers `canceled` for a step that an earlier execution canceled. If a timeout did that, it is fired at once.
By default it is the innermost timeout around the step. Otherwise the step `KEY/timeout` records which one it was, or
that it was none.
"""

from __future__ import annotations

import asyncio
import contextvars
import time
from collections.abc import Coroutine
from typing import Any

from .._values import _json
from ._execution import Execution
from ._scope import Scope, Timer, current_scope
from ._steps import run_step
from ._timeouts import Timeouts

_POLL_SECONDS, _POLL_SECONDS_MAX = 0.002, 0.1
# How long other tasks under a timeout may be silent before it fires. The node stalls a silent replay after 2 s.
_PATIENCE_SECONDS = 1
# How long changed code may wait for nothing but canceled steps before its run stalls.
_STUCK_SECONDS = 3


class UnorderedTimeouts(Timeouts):
    def __init__(self, execution: Execution) -> None:
        super().__init__(execution)
        self._canceled = execution.canceled
        self._helpers: set[asyncio.Task[Any]] = set()

    def note_activity(self, scope: Scope | None) -> None:
        if self._canceled and scope is not None:
            now = time.monotonic()
            for each in scope.chain():
                each.active_at = now

    def note_cancel(self, key: str) -> None:
        scope = current_scope.get()
        if scope is None or key in self._canceled:
            return
        position = max((index for index, timer in enumerate(scope.active_timers()) if timer.has_fired), default=None)
        if position != 0 and any(each.timers for each in scope.chain()):

            async def body() -> int | None:
                return position

            self._spawn(run_step(self._execution, scope, f"{key}/timeout", {"kind": "timeout"}, body))

    def note_canceled(self, key: str) -> None:
        if (request := self._execution.requests.get(key)) is not None and request.scope is not None:
            self.note_activity(request.scope)
            self._spawn(self._fire_again(key, request.scope))

    async def _fire_again(self, key: str, scope: Scope) -> None:
        execution, pause = self._execution, _POLL_SECONDS
        position, has_peeked = None, False
        while key in execution.requests:
            since = time.monotonic()
            await asyncio.sleep(pause)
            pause = min(pause * 2, _POLL_SECONDS_MAX)
            if key not in execution.requests:
                return
            if (timers := scope.active_timers()) and not has_peeked:
                recorded = await execution.request("peek", f"{key}/timeout", {})
                position, has_peeked = _json.decode(recorded.get("value") or "0"), True
            elif position is not None and position < len(timers):
                if timers[position].scope.active_at < since and self._has_settled(timers[position]):
                    self.note_activity(scope)
                    timers[position].expire()
            elif self._is_stuck(scope.chain()[-1]):
                await execution.stall(key, f"the code waits for step {key}, which the earlier code canceled")

    def _is_stuck(self, root: Scope) -> bool:
        """Whether changed code has lost what canceled a step, such as its timeout."""
        execution = self._execution
        alarms, now = [each for scope in self.tasks.values() for each in scope.alarms], execution.loop.time()
        awake = max((each.when() for each in alarms if each.when() <= now or not each.cancelled()), default=0)
        idle = min(time.monotonic() - root.active_at, execution.loop.time() - awake)
        only_waits = execution.requests.keys() <= self._canceled and not execution.busy_tasks
        return execution.has_changed and only_waits and idle > _STUCK_SECONDS

    def _has_settled(self, timer: Timer) -> bool:
        """Whether all that runs under the timer has replayed its steps, and waits for one that was canceled."""
        if time.monotonic() - timer.scope.active_at > _PATIENCE_SECONDS:
            return True
        below = {key: each.scopes for key, each in self._execution.requests.items() if timer.scope in each.scopes}
        blocked = {scope for scopes in below.values() for scope in scopes}
        return below.keys() <= self._canceled and all(
            task.done() or scope in blocked or timer.scope not in scope.chain() for task, scope in self.tasks.items()
        )

    def _spawn(self, coroutine: Coroutine[Any, Any, Any]) -> None:
        task = contextvars.Context().run(asyncio.create_task, coroutine)
        self._helpers.add(task)
        task.add_done_callback(self._helpers.discard)
