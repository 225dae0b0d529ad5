"""Keeps a run from parking while it waits for something that the node does not know of.

A parked run continues only when one of its waits ends. A task in `asyncio.sleep` or in I/O would never go on, and a
timeout of asyncio would never fire.
"""

from __future__ import annotations

import asyncio
import contextvars
import time
from collections.abc import Iterator
from types import FrameType
from typing import Any

from ._execution import Execution
from ._stalls import LIBRARIES, SDK, awaiting
from ._timeouts import TIMEOUT

_POLL_SECONDS = 0.5
# A task may poll for days beside a question.
_TASK_SECONDS_MAX = 120
_TIMEOUT_SECONDS_MAX = 3600
_NOTES_MAX = 3
_FEW_TASKS = 2000


class ParkingGuard:
    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self._requests: set[str] = set()
        self._since, self._notes = 0.0, 0
        self._has_warned = False
        self._found: tuple[str | None, float | None] = None, None
        self._next_search = 0.0
        self._schedule()
        execution.on_stop.append(lambda: self._handle.cancel())

    def _schedule(self) -> None:
        self._handle = contextvars.Context().run(self._execution.loop.call_later, _POLL_SECONDS, self._poll)

    def _poll(self) -> None:
        execution, now = self._execution, self._execution.loop.time()
        self._schedule()
        if self._requests != execution.requests.keys():
            self._requests, self._since, self._notes = set(execution.requests), now, 0
        if not execution.is_waiting or any(scope.is_plain_step for scope in execution.busy_scopes):
            return
        # The function has seen a timeout, and no further request may come that would record it.
        order = execution.order
        if order and self._notes < _NOTES_MAX and any(each["kind"] == TIMEOUT for each in order.unsent):
            self._notes += 1
            order.flush()
        # The search gets 5% of the time among thousands of tasks. The node parks such a run later, too.
        if now >= self._next_search or len(execution.timeouts.tasks) <= _FEW_TASKS:
            began = time.thread_time()
            self._found = next(self._working_places(), None), min(self._timeouts(), default=None)
            self._next_search = now + 20 * (time.thread_time() - began)
        place, due = self._found
        if (place and now - self._since < _TASK_SECONDS_MAX) or (due and due - self._since <= _TIMEOUT_SECONDS_MAX):
            execution.connection.send({"type": "busy", "id": execution.id})
        elif (place or due) and not self._has_warned:
            self._has_warned = True
            what = f"the task at {place}" if place else "the clock of an asyncio timeout"
            execution.warn("", f"{what} stops while the run is parked; use ctx.sleep, a step, or the wait's `timeout`")

    def _timeouts(self) -> Iterator[float]:
        """Programs for `AgentMesh` may rely on a clock that stops."""
        for request in self._execution.requests.values() if self._execution.handler.is_strict else ():
            for timer in request.scope.active_timers() if request.scope else ():
                if not timer.is_foreign and not timer.has_fired:
                    # uvloop makes a plain callback of a timer that is due at once.
                    yield getattr(timer.handle, "when", self._execution.loop.time)()

    def _working_places(self) -> Iterator[str]:
        execution = self._execution
        waiting = {scope for request in execution.requests.values() for scope in request.scopes}
        for task, scope in execution.timeouts.tasks.items():
            if not task.done() and (place := _working_place(task, scope.package, has_waits=scope in waiting)):
                yield place


def _working_place(task: asyncio.Task[Any], package: str, *, has_waits: bool) -> str | None:
    """The user's line that awaits `asyncio.sleep` or a library. With `has_waits`, the library may wait for the node."""
    called = None
    for frame in reversed([each for each in awaiting(task.get_coro()) if type(each) is FrameType]):
        file, module = frame.f_code.co_filename, frame.f_globals.get("__name__", "")
        if file.startswith(SDK):
            return None
        if file.startswith(LIBRARIES) and module.partition(".")[0] != package:
            called = module, frame.f_code.co_name
            continue
        if called is None:
            return None
        awaits_tasks = has_waits or called[0] in (
            "asyncio.tasks",
            "asyncio.taskgroups",
            "asyncio.locks",
            "asyncio.queues",
        )
        return f"{file}:{frame.f_lineno}" if called == ("asyncio.tasks", "sleep") or not awaits_tasks else None
    return None
