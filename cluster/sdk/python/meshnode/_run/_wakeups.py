"""Gives anyio's cancels the same effect in every execution.

anyio cancels the tasks of a group in the order of a set of its own objects, which follows their addresses. It then
repeats the cancel in every turn of the loop until they have ended, so a run would never come to rest.
"""

from __future__ import annotations

import asyncio
import contextvars
from collections import Counter
from collections.abc import Callable
from types import FrameType, MethodType
from typing import Any, NamedTuple

from ._order import Order

_DELIVERY = "_deliver_cancellation"
# A task that catches more cancels than this between two outcomes is taken to wait for something.
_REPEATS_MAX = 10
# A repeated cancel takes up to four turns to reach its task.
_QUIET_TURNS = 8


class Wakeup(NamedTuple):
    task: int
    """Its creation number."""
    future: asyncio.Future[Any]
    callback: Callable[[asyncio.Future[Any]], object]
    context: contextvars.Context

    def attach(self) -> None:
        self.future.add_done_callback(self.callback, context=self.context)


class Wakeups:
    """Those of one execution."""

    def __init__(self, order: Order) -> None:
        self._order = order
        self._held: list[Wakeup] = []
        self._repeats: Counter[int] = Counter()
        self._handed_out = 0

    def note_delivery(self) -> None:
        self._order.quiet_turns = _QUIET_TURNS

    def hold(self, wakeup: Wakeup) -> None:
        """Wakes the task a turn later, and after the older tasks that the same cancel has reached."""
        self.note_delivery()
        if not self._held:
            wakeup.future.get_loop().call_soon(self._release, context=contextvars.Context())
        self._held.append(wakeup)

    def _release(self) -> None:
        held, self._held, order = self._held, [], self._order
        if self._handed_out != order.handed_out:
            self._handed_out, self._repeats = order.handed_out, Counter()
        for each in sorted(held, key=lambda each: each.task):
            was_stirring = order.is_stirring
            each.attach()
            self._repeats[each.task] += 1
            if self._repeats[each.task] > _REPEATS_MAX:
                order.is_stirring = was_stirring


def is_delivery(callback: object) -> bool:
    """Whether it is the callback with which anyio repeats a cancel."""
    return type(callback) is MethodType and getattr(callback, "__name__", "") == _DELIVERY


def is_in_delivery(frame: FrameType | None) -> bool:
    """Whether anyio has called the `cancel` in this frame, perhaps through a `gather` or another task."""
    while frame is not None and frame.f_code.co_name == "cancel":
        frame = frame.f_back
    return frame is not None and frame.f_code.co_name == _DELIVERY
