"""Keeps a timeout from firing while its work only waits for a replay, which may be about to stall."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Mapping
from typing import Protocol

from ._order import Order
from ._positions import outer_keys
from ._scope import Scope, as_prefix, steps_around

# How long timeouts wait for a stall that the node is expected to detect. It may accept a long wait instead.
_STALL_SECONDS = 15
_SHARED_SECONDS = 0.02
_POLL_SECONDS = 0.05


class Scoped(Protocol):
    @property
    def scope(self) -> Scope | None: ...


class Replaying(Protocol):
    """What `ReplayWaits` uses of an execution."""

    @property
    def loop(self) -> asyncio.AbstractEventLoop: ...
    @property
    def order(self) -> Order | None: ...
    @property
    def is_ordered(self) -> bool: ...
    @property
    def requests(self) -> Mapping[str, Scoped]: ...


class ReplayWaits:
    def __init__(self, execution: Replaying) -> None:
        self._execution = execution
        self._suspect: tuple[str, float] | None = None
        """The key and the deadline for `expects_stall`."""
        self._held: set[str] = set()
        self._held_until = 0.0

    @property
    def is_behind(self) -> bool:
        """An ordered replay has not yet shown that the code fits the journal."""
        order = self._execution.order
        return self._execution.is_ordered and order is not None and (not order.is_live or self.expects_stall)

    @property
    def expects_stall(self) -> bool:
        """The node has not answered a new step that differs from the journal. It does not announce its stalls."""
        execution, suspect = self._execution, self._suspect
        return suspect is not None and suspect[0] in execution.requests and execution.loop.time() < suspect[1]

    def expect_stall(self, key: str) -> None:
        """The node will probably stall the run at this new step. Until then it would record a timeout."""
        self._suspect = key, self._execution.loop.time() + _STALL_SECONDS

    def holds(self, step: str) -> bool:
        """Whether the replay holds back a request, an outcome or a timeout inside the step."""
        execution = self._execution
        if execution.order is None or not self.is_behind:
            return False
        # Hundreds of steps may ask, so they share one answer for a moment.
        if execution.loop.time() >= self._held_until:
            self._held = set[str]().union(*(steps_around(each.scope) for each in execution.requests.values()))
            self._held.update(outer for key in execution.order.waiting()[1] for outer in outer_keys(key))
            self._held_until = execution.loop.time() + _SHARED_SECONDS
        return step in self._held or as_prefix(step) in self._held


class ReplayClock:
    """Counts the time in which a step waits for the replay."""

    def __init__(self, waits: ReplayWaits, step: str | None) -> None:
        self._waits, self._step, self._loop = waits, step, asyncio.get_running_loop()
        self._seconds, self._since, self._was_waiting = 0.0, self._loop.time(), False
        self._handle: asyncio.TimerHandle | None = None
        self._poll()

    def take(self) -> float:
        """Returns the time that it has counted since the last call. That is never zero while the step waits."""
        self._poll()
        seconds, self._seconds = self._seconds, 0.0
        return max(seconds, _POLL_SECONDS) if self._was_waiting else seconds

    def stop(self) -> None:
        if self._handle is not None:
            self._handle.cancel()

    def _poll(self) -> None:
        self.stop()
        now = self._loop.time()
        is_waiting = self._step is not None and self._waits.holds(self._step)
        if is_waiting or self._was_waiting:
            self._seconds += now - self._since
        self._since, self._was_waiting = now, is_waiting
        if self._waits.is_behind:
            self._handle = contextvars.Context().run(self._loop.call_later, _POLL_SECONDS, self._poll)
