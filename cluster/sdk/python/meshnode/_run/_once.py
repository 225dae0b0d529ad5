"""Keeps a `once` step from executing again under another key.

A replay may pass over recorded steps: when tasks or threads race, or when a library names its tasks differently. So a
new `once` step waits until the function has asked for every recorded step of its name. If that never happens, the run
stalls.
"""

from __future__ import annotations

import contextvars
import functools
from collections import defaultdict
from collections.abc import Callable
from typing import Protocol

from .._network._connection import Frame
from ._order import Function, Order
from ._positions import outer_keys
from ._scope import as_prefix

_POLL_SECONDS = 0.02
# Code between steps may wait for real I/O.
_DEADLINE_SECONDS = 10


class Waiter(Function, Protocol):
    """What `OnceGuard` uses of an execution."""

    is_stalled: bool

    def awaits_answer(self, key: str) -> bool: ...
    def send_busy(self) -> None: ...
    def report_stall(self, key: str, reason: str, held: str | None = None) -> None: ...


class OnceGuard:
    def __init__(self, order: Order, recorded: Frame) -> None:
        self._order = order
        self._unasked: defaultdict[str, list[str]] = defaultdict(list)
        """The recorded keys by name. The node itself matches the steps that a retry has copied."""
        self._long: dict[str, str] = {}
        """The recorded keys that are shortened in the keys inside their steps, by their short form."""
        for key in (*recorded["ended"][recorded["copied"] :], *recorded["open"]):
            self._unasked[_name(key)].append(key)
            if (prefix := as_prefix(key)) != key:
                self._long[prefix] = key

    def send(self, execution: Waiter, key: str, send: Callable[[], object], polls: int = 0, waited: str = "") -> None:
        """Sends the frame of a new `once` step, now or later."""
        if polls and (execution.is_stopped or not execution.awaits_answer(key)):
            return
        if (rival := self._rival(key)) is None:
            self._order.flush()
            send()
        elif rival == waited and (execution.is_stalled or polls * _POLL_SECONDS >= _DEADLINE_SECONDS):
            reason = f"the code takes the new step {key} where the journal has step {rival}"
            execution.report_stall(rival, f"{reason}; it is marked 'once', so it was not executed again", key)
        else:
            execution.send_busy()
            again = functools.partial(self.send, execution, key, send, polls + 1 if rival == waited else 1, rival)
            execution.loop.call_later(_POLL_SECONDS, again, context=contextvars.Context())

    def _rival(self, key: str) -> str | None:
        """A recorded step that may be this one. A step inside another that the function has reached is not."""
        asked, skipped, own = self._order.asked, tuple(self._order.skipped), self._around(key)
        keys = self._unasked[_name(key)]
        keys[:] = [each for each in keys if each not in asked and not each.startswith(skipped)]
        return next((each for each in keys if asked.isdisjoint(self._around(each) - own)), None)

    def _around(self, key: str) -> set[str]:
        outer = set(outer_keys(key))
        for whole in [self._long[prefix] for prefix in outer if prefix in self._long]:
            outer |= {whole, *self._around(whole)}
        return outer


def _name(key: str) -> str:
    return key.rpartition("/")[2].partition("#")[0]
