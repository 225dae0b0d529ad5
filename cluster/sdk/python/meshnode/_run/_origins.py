"""Keeps inner steps of one name from being mistaken for each other after a cancel.

A step's function executes again after a crash, and a cancel or a timeout may then reach it at another `await`. Keys
only count the steps of a name, so a step in `except` can get the key of one in `try`. The side of the cancel does not
tell them apart, since a step in `finally` may fall on either. So an event without a position records each origin.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from typing import NamedTuple

from ._execution import Execution
from ._order import Order
from ._positions import ORIGIN, unpositioned
from ._scope import Scope


class Origin(NamedTuple):
    """Where an inner step comes from. Its event stores it as a list."""

    place: int
    """See `Scope.place`."""
    call: str | None
    """See `RunIdentity.call`. None if the step has no event of its own."""
    cancels: int
    """See `Scope.cancels`."""


class Origins:
    """Those of one execution's inner steps. A series is a key without its count."""

    def __init__(self, execution: Execution, order: Order) -> None:
        self._execution, self._order = execution, order
        self._recorded: defaultdict[str, dict[int, Origin]] = defaultdict(dict)
        self._places: dict[str, int] = {}
        """The place that this execution has last recorded for each series."""
        self._displaced: dict[str, str] = {}
        """The keys that another step may have taken, by name."""
        for event in order.origins:
            series, _, count = event["key"].rpartition("#")
            self._recorded[series][int(count)] = Origin(*event["data"])

    def note(self, scope: Scope, key: str, call: Callable[[], str], *, once: bool) -> None:
        """Records the origin of a new step, or compares that of a replayed one. The step's caller is on the stack."""
        execution = self._execution
        if execution.is_stopped or execution.undo is not None or key in self._order.asked:
            return
        if not self._order.is_new(key):
            if scope.canceled_step() is None:  # Otherwise the request cancels its task.
                self._compare(scope, key, call)
        elif once and (rival := self._displaced.get(_name(key))):
            reason = f"the new step {key} may have executed as {rival}, since a cancel or timeout came at another await"
            execution.report_stall(rival, f"{reason}; it is marked 'once', so it was not executed again")
        elif scope.may_be_canceled or scope.cancels:
            self._record(scope, key, call)

    def _record(self, scope: Scope, key: str, call: Callable[[], str]) -> None:
        """An event costs a write, so the steps of a loop share one until a cancel comes."""
        (series, _, count), place = key.rpartition("#"), scope.place()
        # A crash may have come between an event and its step.
        is_stale = int(count) in self._recorded.get(series, ())
        if scope.cancels or is_stale or self._places.get(series) != place:
            self._places[series] = place
            origin = Origin(place, call(), scope.cancels)
            self._order.unsent.append(unpositioned(ORIGIN, {"key": key, "needs": [key], "data": list(origin)}))

    def _find(self, key: str) -> Origin | None:
        series, _, count = key.rpartition("#")
        origins = self._recorded.get(series, {})
        if int(count) in origins:
            return origins[int(count)]
        shared = max((each for each in origins if each < int(count)), default=None)
        return None if shared is None or origins[shared].cancels else origins[shared]._replace(call=None)

    def _compare(self, scope: Scope, key: str, call: Callable[[], str]) -> None:
        execution, first = self._execution, self._find(key)
        if first is None or not (first.cancels or scope.cancels) or first.call == call():
            return
        has_moved, has_crossed = first.place != scope.place(), first.cancels != scope.cancels
        advice = "give each step inside a step a name of its own"
        if has_moved and not execution.has_changed:
            reason = f"a cancel or timeout came at another await than at first, so another step has the key {key}"
            execution.report_stall(key, f"{reason}; {advice}")
        elif has_moved or has_crossed:
            # It may be the same step: captured values may differ between executions, and new code moves lines.
            series = key.rpartition("#")[0]
            execution.warn_once(f"after a cancel or timeout, a step {series} may have got another's result; {advice}")
            self._displaced[_name(key)] = key


def _name(key: str) -> str:
    """The step's name, with the key of the step around it, but without the tasks between the two."""
    prefix, _, own = key.rpartition("/")
    outer, _, rest = prefix.rpartition("#")
    return f"{outer}#{rest.partition('/')[0]}/{own.partition('#')[0]}"
