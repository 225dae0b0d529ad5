"""Whether a cancel of a task's creator would reach the task. asyncio shows that only in the task's callbacks."""

from __future__ import annotations

import asyncio
import contextlib
import enum
from typing import Any


class Tie(enum.Enum):
    AWAITED = enum.auto()
    """A task, a `gather` or a task group awaits it, and passes a cancel on."""
    LOOSE = enum.auto()
    """It goes on unless the program cancels it, as under `asyncio.wait`."""
    SHIELDED = enum.auto()
    """The program has said that it must go on. This no longer shows once the shield has been canceled."""


def tie_of(future: asyncio.Future[Any]) -> Tie:
    ties = {_tie_through(callback) for callback, _ in getattr(future, "_callbacks", None) or ()}
    return Tie.SHIELDED if Tie.SHIELDED in ties else Tie.AWAITED if Tie.AWAITED in ties else Tie.LOOSE


def _tie_through(callback: Any) -> Tie:
    owner = getattr(callback, "__qualname__", "").partition(".")[0]
    if owner == "shield":
        return Tie.SHIELDED
    if owner == "gather":
        with contextlib.suppress(AttributeError, ValueError):  # It is not asyncio's.
            return tie_of(callback.__closure__[callback.__code__.co_freevars.index("outer")].cell_contents)
    is_awaited = owner == "TaskGroup" or isinstance(getattr(callback, "__self__", None), asyncio.Task)
    return Tie.AWAITED if is_awaited else Tie.LOOSE
