"""Keeps a cleanup step from being mistaken for another inner step of its name.

A cleanup step is one that is taken while a cancel or a timeout is being handled. A step's function executes again
after a crash, and the cancel may then reach it at another `await`. Keys only count the steps of a name, so a step in
`except` can get the key of one in `try`. An event without a position therefore marks each cleanup step, and each `once`
step. A mark says whether the step is a cleanup, and what it calls.

A step in `finally` is taken with or without a cancel. So a replay goes on if the mark shows the same call. A
step without a mark was in no `except` block, so only a step in such a block is known to be another.
"""

from __future__ import annotations

import ast
import functools
import linecache
import sys
from typing import Any

from .._derived_keys import digest
from .._network._connection import Frame
from ._execution import Execution
from ._order import Order
from ._positions import CLEANUP, unpositioned
from ._scope import Scope

_ADVICE = "give each step in `except` or `finally` a name of its own, or pass what differs as arguments"


class Cleanups:
    """The marks of one execution's inner steps."""

    def __init__(self, execution: Execution, order: Order) -> None:
        self._execution, self._order = execution, order
        self._recorded: dict[str, Frame] = {event["key"]: event for event in order.cleanups}

    def note(self, scope: Scope, key: str, function: Any, fields: Frame) -> None:
        """Marks a new step, or compares the mark of a replayed one. The step's caller is on the stack."""
        execution, order = self._execution, self._order
        if execution.is_stopped or execution.undo is not None or key in order.asked:
            return
        mark, is_cleanup = self._recorded.get(key, {}), scope.is_cleanup
        differs = is_cleanup != mark.get("data", False)
        if not order.is_new(key):
            if differs and not mark and not _is_in_except():
                problem = f"the step {key.rpartition('#')[0]} may have got the result of another of its name"
                execution.warn_once(f"after a cancel or timeout, {problem}; {_ADVICE}")
            elif differs and mark.get("call") != _call(function, fields):
                problem = f"the step {key} would get the result of another of its name"
                execution.report_stall(key, f"{problem}, since a cancel or timeout came at another await; {_ADVICE}")
        elif is_cleanup or mark or fields.get("once") or _is_in_except():
            # This also takes back a mark if a crash came before its step.
            event = {"key": key, "needs": [key], "data": is_cleanup, "call": _call(function, fields)}
            order.unsent.append(unpositioned(CLEANUP, event))


def _is_in_except() -> bool:
    """Whether an `except` block handles the current exception, and no `finally` or `with`. False without the source."""
    if (trace := sys.exc_info()[2]) is None:
        return False
    frame = trace.tb_frame
    return any(frame.f_lineno in each for each in _except_blocks(frame.f_code.co_filename))


@functools.lru_cache(maxsize=256)
def _except_blocks(file: str) -> list[range]:
    """The lines of each."""
    try:
        nodes = ast.walk(ast.parse("".join(linecache.getlines(file))))
    except SyntaxError:  # The file has changed since its import.
        return []
    return [range(each.lineno, (each.end_lineno or 0) + 1) for each in nodes if isinstance(each, ast.ExceptHandler)]


def _call(function: Any, fields: Frame) -> str:
    """It is the same wherever the code takes the step, and differs between two lambdas with other bodies."""
    while isinstance(function, functools.partial):
        function = function.func
    code = getattr(function, "__code__", None)
    body = (code.co_names, [each for each in code.co_consts if type(each) in (str, int)]) if code else ()
    return digest(getattr(function, "__qualname__", ""), ascii(body), fields.get("item", ""))[:12]
