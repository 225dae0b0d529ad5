"""Whether a cancel of a task's creator would reach the task. asyncio shows that only in the task's callbacks."""

from __future__ import annotations

import asyncio
import contextlib
import enum
from typing import Any


class Tie(enum.Enum):
    AWAITED = enum.auto()
    """A task, a `gather`, a `wait_for` or a task group awaits it, and passes a cancel on."""
    LOOSE = enum.auto()
    """It goes on unless the program cancels it, as under `asyncio.wait`."""
    SHIELDED = enum.auto()
    """The program has said that it must go on. This no longer shows once the shield has been canceled."""


def tie_of(future: asyncio.Future[Any]) -> Tie:
    ties = {_tie_through(callback) for callback in _callbacks(future)}
    return Tie.SHIELDED if Tie.SHIELDED in ties else Tie.AWAITED if Tie.AWAITED in ties else Tie.LOOSE


def is_abandoned(future: asyncio.Future[Any]) -> bool:
    """Whether it works for a `gather` that has already raised the error of another branch."""
    waiters = [waiter for callback in _callbacks(future) if (waiter := _waiter_of(callback)) is not None]
    return bool(waiters) and all(waiter.done() or is_abandoned(waiter) for waiter in waiters)


def _callbacks(future: asyncio.Future[Any]) -> list[Any]:
    return [callback for callback, _ in getattr(future, "_callbacks", None) or ()]


def _owner_of(callback: Any) -> str:
    return str(getattr(callback, "__qualname__", "")).partition(".")[0]


def _waiter_of(callback: Any) -> asyncio.Future[Any] | None:
    """The `gather` or the task that has added the callback."""
    waiter = getattr(callback, "__self__", None)
    if _owner_of(callback) == "gather":
        with contextlib.suppress(AttributeError, ValueError):  # It is not asyncio's.
            waiter = callback.__closure__[callback.__code__.co_freevars.index("outer")].cell_contents
    elif _owner_of(callback) == "TaskGroup":
        waiter = getattr(waiter, "_parent_task", None)
    return waiter if isinstance(waiter, asyncio.Future) else None


def _tie_through(callback: Any) -> Tie:
    owner, waiter = _owner_of(callback), _waiter_of(callback)
    if owner == "shield":
        return Tie.SHIELDED
    if owner == "gather" and waiter is not None:
        return tie_of(waiter)
    # Before Python 3.12, `wait_for` waits with a partial of this function.
    is_limited = _owner_of(getattr(callback, "func", None)) == "_release_waiter"
    return Tie.AWAITED if owner == "TaskGroup" or is_limited or isinstance(waiter, asyncio.Task) else Tie.LOOSE
