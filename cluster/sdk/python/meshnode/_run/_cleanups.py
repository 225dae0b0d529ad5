"""Keeps a cleanup step from being mistaken for another inner step of its name.

A cleanup step is one that is taken while a cancel or a timeout is being handled. A step's function executes again
after a crash, and the cancel may then reach it at another `await`. Keys only count the steps of a name, so a step in
`except` can get the key of one in `try`. An event without a position therefore marks each cleanup step.

A `once` step always gets a mark, which says whether it is a cleanup. A step without a mark never stalls a run: either
it may be repeated, or its journal has no marks.
"""

from __future__ import annotations

from ._execution import Execution
from ._order import Order
from ._positions import CLEANUP, unpositioned
from ._scope import Scope

_ADVICE = "give each step in `except` or `finally` a name of its own, or pass what differs as arguments"


class Cleanups:
    """The marks of one execution's inner steps."""

    def __init__(self, execution: Execution, order: Order) -> None:
        self._execution, self._order = execution, order
        self._recorded: dict[str, bool] = {event["key"]: event["data"] for event in order.cleanups}
        self._displaced: dict[tuple[str, str | None], str] = {}
        """The keys that another step may have taken, by name and digest. The node refuses any other digest."""

    def note(self, scope: Scope, key: str, digest: str | None, *, once: bool) -> None:
        """Marks a new step, or compares the mark of a replayed one. The step's caller is on the stack."""
        execution, order = self._execution, self._order
        if execution.is_stopped or execution.undo is not None or key in order.asked:
            return
        differs = scope.is_cleanup != self._recorded.get(key, False)
        if not order.is_new(key):
            if differs:
                self._displace(key, digest)
        elif once and (rival := self._displaced.get((_name(key), digest))):
            reason = f"the new step {key} may have executed as {rival}, since a cancel or timeout came at another await"
            reason += f"; it is marked 'once', so it was not executed again; {_ADVICE}"
            execution.report_stall(rival, reason, key)
        elif differs or (once and key not in self._recorded):
            # This also takes back a mark if a crash came before its step.
            order.unsent.append(unpositioned(CLEANUP, {"key": key, "needs": [key], "data": scope.is_cleanup}))

    def _displace(self, key: str, digest: str | None) -> None:
        """The run goes on, since it may be the same step: one in `finally` is taken with or without a cancel."""
        problem = f"the step {key.rpartition('#')[0]} may have got the result of another of its name"
        self._execution.warn_once(f"after a cancel or timeout, {problem}; {_ADVICE}")
        if key in self._recorded:
            self._displaced[_name(key), digest] = key


def _name(key: str) -> str:
    """The step's name, with the key of the step around it, but without the tasks between the two."""
    prefix, _, own = key.rpartition("/")
    outer, _, rest = prefix.rpartition("#")
    return f"{outer}#{rest.partition('/')[0]}/{own.partition('#')[0]}"
