"""Tells the two formats of a run's task keys apart.

In the current format, tasks are independent of libraries. In the wrapper format, a task has the name of its outermost
wrapper, the loop's own task factory creates it, and anyio's timeouts have no position. A journal without a format event
has the wrapper format. A new run records that event when the difference first matters.

Without libraries, both formats give the same keys. Where they differ, further events require `FEATURE` of any worker
that continues the run, since one without it would execute recorded steps again.
"""

from __future__ import annotations

import functools
import sys

from .._network._connection import Frame
from ._execution import Execution
from ._order import Order
from ._positions import CLIENT, FORMAT, outer_keys, unpositioned
from ._scope import Scope

FEATURE = "task_keys"
PYTHON = f"{sys.version_info.major}.{sys.version_info.minor}"


class Format:
    """That of one execution."""

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        # A frame has `conversation` if every node of the mesh obeys `requires`.
        self._is_possible = execution.is_ordered and execution.frame.get("conversation", False)
        self._is_current: bool | None = None

    def is_current(self, scope: Scope) -> bool:
        """Call it only where the answer matters, since the event costs the run a write."""
        order = self._execution.order
        if order is None or not (self._is_possible or order.formats):
            return False
        if self._is_current is None and (step := scope.step) and not step.has_steps and not order.encloses(step.key):
            # Most steps take no steps, so their tasks leave no trace.
            step.needs_format = True
            return True
        if self._is_current is None:
            self._is_current = bool(_pythons(order)) or not self._has_come_further(order)
            if self._is_current and PYTHON not in _pythons(order):
                _record(order, {"data": {"python": PYTHON}})
        return self._is_current

    def note_departure(self, scope: Scope, wrapper: str = "") -> None:
        """The wrapper format would give this scope another order, or have the wrapper's name in its keys."""
        if wrapper in self._departures or (order := self._execution.order) is None:
            return
        if scope.step is not None and not scope.step.has_steps:
            scope.step.departures += (wrapper,) * (wrapper not in scope.step.departures)
        else:
            self._departures.add(wrapper)
            _record(order, {"data": {"wrapper": wrapper}, "requires": FEATURE})

    def keeps(self, wrapper: str) -> bool:
        """Whether the journal's first task with this wrapper has a key of the wrapper format."""
        return wrapper not in self._departures and wrapper in self.task_names

    @functools.cached_property
    def _departures(self) -> set[str]:
        formats = self._execution.order.formats if self._execution.order else []
        return {each["data"]["wrapper"] for each in formats if "requires" in each}

    def is_current_for_thread(self, scope: Scope, wrapper: str | None) -> bool:
        """For the task of a blocking call. It has no number, so a `def` handler needs no event."""
        is_unaffected = self._is_current is None and (wrapper is None or wrapper not in self.task_names)
        return (is_unaffected and self._is_possible) or self.is_current(scope)

    @functools.cached_property
    def task_names(self) -> set[str]:
        """The functions of libraries that have given their names to tasks in the journal."""
        recorded = self._execution.frame.get("order", {})
        keys = (*recorded.get("ended", ()), *recorded.get("open", ()))
        return {part.rpartition(".")[0] for key in keys for part in key.split("/")[:-1]}

    def _has_come_further(self, order: Order) -> bool:
        """Whether an earlier execution has passed this place."""
        recorded = self._execution.frame["order"]
        ended = set(recorded["ended"])
        unasked = (key for key in (*ended, *recorded["open"]) if key not in order.asked and not key.startswith(CLIENT))
        return any(order.events.values()) or any(
            not any(outer in ended and outer in order.asked for outer in outer_keys(key)) for key in unasked
        )


def warn_of_other_python(execution: Execution, order: Order) -> None:
    if order.formats and (others := sorted(_pythons(order) - {PYTHON})):
        versions = f"Python {others[0]} has executed this run, and Python {PYTHON} replays it"
        execution.warn("", f"{versions}; asyncio may wake its tasks in another order")


def _pythons(order: Order) -> set[str]:
    return {each["data"]["python"] for each in order.formats if "python" in each["data"]}


def _record(order: Order, fields: Frame) -> None:
    order.unsent.append(unpositioned(FORMAT, fields))
