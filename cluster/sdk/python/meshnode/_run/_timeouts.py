"""Keeps a replay from waiting out a timeout of `asyncio.wait_for` or `asyncio.timeout` a second time.

The node answers `canceled` for a step that an earlier execution canceled. If a timeout did that, it is fired at once.
By default it is the innermost timeout around the step. Otherwise the step `KEY/timeout` records which one it was, or
that it was none.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import time
import weakref
from collections.abc import Callable, Coroutine
from typing import Any

from .._values import _json
from ._execution import Execution
from ._scope import Scope, Timer, current_scope
from ._steps import run_step

# asyncio has no hook for timeouts, so they are recognized by the callbacks of their timers.
_CALLBACKS = {("asyncio.tasks", "_release_waiter"), ("asyncio.timeouts", "_on_timeout")}
_SLEEP_CALLBACK = ("asyncio.futures", "_set_result_unless_cancelled")
_POLL_SECONDS, _POLL_SECONDS_MAX = 0.002, 0.1
# How long other tasks under a timeout may be silent before it fires. The node stalls a silent replay after 2 s.
_PATIENCE_SECONDS = 1
# How long changed code may wait for nothing but canceled steps before its run stalls.
_STUCK_SECONDS = 3


class Timeouts:
    """The timeouts of one execution."""

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self.tasks: weakref.WeakKeyDictionary[asyncio.Task[Any], Scope] = weakref.WeakKeyDictionary()
        """The tasks that have a scope of their own."""
        self.sleeps_until = 0.0
        """The loop's time at which the last `asyncio.sleep` ends."""
        self._canceled: set[str] = set()
        self._helpers: set[asyncio.Task[Any]] = set()

    def must_wait(self, timer: Timer) -> bool:
        """A step whose end is being recorded has completed in every replay, so it must complete now too."""
        execution = self._execution
        if execution.is_stopped or not timer.is_active:
            return False
        if execution.undo is not None and execution.undo.suspends(timer.scope):
            return True
        return any(each.kind == "end" and timer.scope in each.scopes for each in execution.requests.values())

    def note_activity(self, scope: Scope | None) -> None:
        if self._canceled and scope is not None:
            now = time.monotonic()
            for each in scope.chain():
                each.active_at = now

    def note_cancel(self, key: str) -> None:
        """The handler has canceled a step."""
        scope = current_scope.get()
        if scope is None or key in self._canceled or not self._execution.has_deploys:
            return
        position = max((index for index, timer in enumerate(_active(scope)) if timer.has_fired), default=None)
        if position != 0 and any(each.timers for each in scope.chain()):

            async def body() -> int | None:
                return position

            self._spawn(run_step(self._execution, scope, f"{key}/timeout", {"kind": "timeout"}, body))

    def note_canceled(self, key: str) -> None:
        """The node has answered that an earlier execution canceled the step."""
        self._canceled.add(key)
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
            if (timers := _active(scope)) and not has_peeked:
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
        idle = min(time.monotonic() - root.active_at, execution.loop.time() - self.sleeps_until)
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


def _active(scope: Scope) -> list[Timer]:
    """The timeouts around a scope, the innermost first."""
    return [timer for each in scope.chain() for timer in reversed(each.timers) if timer.is_active]


def watch_timers(loop: asyncio.AbstractEventLoop) -> None:
    """Lets each scope know the timeouts that are started in it."""
    # The `call_later` of asyncio's own loops calls `call_at`.
    for name in ("call_at",) if isinstance(loop, asyncio.BaseEventLoop) else ("call_at", "call_later"):
        if getattr(schedule := getattr(loop, name), "func", None) is not _schedule:
            with contextlib.suppress(AttributeError):  # On a loop without attributes, a replay waits.
                setattr(loop, name, functools.partial(_schedule, schedule))


def _schedule(
    schedule: Callable[..., asyncio.TimerHandle], when: float, callback: Any, *arguments: Any, **options: Any
) -> asyncio.TimerHandle:
    if (scope := current_scope.get()) is None:
        return schedule(when, callback, *arguments, **options)
    if (name := (getattr(callback, "__module__", ""), getattr(callback, "__name__", ""))) not in _CALLBACKS:
        handle = schedule(when, callback, *arguments, **options)
        if name == _SLEEP_CALLBACK and isinstance(handle, asyncio.TimerHandle):
            scope.timeouts.sleeps_until = max(scope.timeouts.sleeps_until, handle.when())
        return handle
    timer = Timer(scope, callback, arguments)
    timer.handle = schedule(when, timer.expire, **options)
    scope.timers = [*(each for each in scope.timers if each.is_active), timer]
    return timer.handle
