"""Hooks in the user's event loop, for which asyncio has no interface. They change nothing outside a run."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
import sys
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from types import FrameType
from typing import Any

from .. import _patches
from .._threads import current_observer, run_observed
from ._format import FEATURE
from ._scope import Scope, Timer, current_scope, is_called_by_library, is_in
from ._tasks import install_task_factory
from ._wakeups import is_delivery

# Timeouts and sleeps are recognized by the callbacks of their timers.
_TIMEOUTS = {("asyncio.tasks", "_release_waiter"), ("asyncio.timeouts", "_on_timeout")}
# Those of `as_completed` and of the package async-timeout, which runs without an exact order leave to the clock.
_ORDERED_TIMEOUTS = _TIMEOUTS | {
    ("asyncio.tasks", "_on_timeout"),
    ("asyncio.tasks", "_handle_timeout"),
    ("async_timeout", "_on_timeout"),
}
_ANYIO_TIMEOUT = ("anyio._backends._asyncio", "_timeout")
_ON_TIMEOUT = getattr(getattr(asyncio, "Timeout", None), "_on_timeout", False)
_YIELDS_MAX, _OVERDUE_YIELDS_MAX = 1000, 20
_ALARMS_MAX = 16
_SLEEP = ("asyncio.futures", "_set_result_unless_cancelled")


def prepare_loop(loop: asyncio.AbstractEventLoop) -> list[str]:
    """Lets executions know their tasks, callbacks and timeouts. Returns the worker's features on this loop."""
    install_task_factory(loop)
    _patches.replace_asyncio_sets(_new_set)
    ordered = ("order", FEATURE) if _patches.hook_loop(loop, _call_soon, _call_at) else ()
    return ["diagnostics", "retries", "kept_answers", *ordered]


def _call_soon(
    schedule: Callable[..., asyncio.Handle], callback: Any, *arguments: Any, context: contextvars.Context | None = None
) -> asyncio.Handle:
    scope = current_scope.get() if context is None else context.get(current_scope)
    if scope is None:
        return schedule(callback, *arguments, context=context)
    if getattr(callback, "__func__", None) is _ON_TIMEOUT and scope.timeouts.is_ordered:
        # Its time was over when its block began, which need not be so in another execution.
        handle = asyncio.get_running_loop().call_later(0, callback)
        for timer in scope.timers:
            timer.was_overdue |= timer.handle is handle
        return handle
    if scope.step is not None:
        scope.step.callbacks += 1
    is_watched = scope.step is None or scope.step.has_steps or scope.step.is_resumed
    if is_delivery(callback) and (wakeups := scope.timeouts.wakeups_for(scope)):
        wakeups.note_delivery()
    elif is_watched and not _spins(scope, callback, arguments):
        scope.timeouts.note_callback()
    if observer := current_observer.get() if context is None else context.get(current_observer):
        return schedule(run_observed, observer, callback, *arguments, context=context)
    return schedule(callback, *arguments, context=context)


def _spins(scope: Scope, callback: Any, arguments: tuple[Any, ...]) -> bool:
    """A task that loops over `asyncio.sleep(0)` never comes to rest, and must not hold back outcomes or its timeout."""
    # A future that wakes a task passes itself, and a new task is not listed yet.
    task = None if arguments else getattr(callback, "__self__", None)
    scope.yields = scope.yields + 1 if isinstance(task, asyncio.Task) and task in scope.timeouts.tasks else 0
    return scope.yields > _YIELDS_MAX or (
        scope.yields > _OVERDUE_YIELDS_MAX and any(each.has_expired for each in scope.active_timers())
    )


def _call_at(
    schedule: Callable[..., asyncio.TimerHandle], when: float, callback: Any, *arguments: Any, **options: Any
) -> asyncio.TimerHandle:
    if (scope := current_scope.get()) is None:
        return schedule(when, callback, *arguments, **options)
    name = getattr(callback, "__module__", ""), getattr(callback, "__name__", "")
    caller = sys._getframe(1)
    if name == _ANYIO_TIMEOUT and scope.timeouts.format.is_current(scope):
        scope.timeouts.format.note_departure(scope)
        callback, caller = _expiry_of(callback.__self__), _beyond_anyio(caller)
    elif name not in (_ORDERED_TIMEOUTS if scope.timeouts.is_ordered else _TIMEOUTS):
        handle = schedule(when, callback, *arguments, **options)
        if hasattr(handle, "when"):
            scope.alarms = [*(each for each in scope.alarms[-_ALARMS_MAX:] if not each.cancelled()), handle]
        if name == _SLEEP and arguments[1] is None:
            scope.sleep = arguments[0]
        return handle
    is_foreign = is_called_by_library(scope, caller)
    # Frameworks poll their own tasks like this.
    if is_foreign and scope.timeouts.is_ordered and is_in(asyncio.tasks.wait, caller):
        return schedule(when, callback, *arguments, **options)
    timer = Timer(scope, callback, arguments, is_foreign)
    timer.handle = schedule(when, timer.expire, **options)
    scope.timers = [*(each for each in scope.timers if each.is_active), timer]
    scope.timeouts.note_timer(timer)
    return timer.handle


def _expiry_of(cancel_scope: Any) -> Callable[[], None]:
    """anyio compares its deadline with the clock, so a replay has to move the deadline."""

    def expire() -> None:
        cancel_scope.deadline = min(cancel_scope.deadline, asyncio.get_running_loop().time())

    return expire


def _beyond_anyio(frame: FrameType) -> FrameType:
    """The frame with the `with` statement."""
    while frame.f_back and not frame.f_code.co_flags & inspect.CO_COROUTINE:
        if not frame.f_globals.get("__name__", "").startswith(("anyio.", "contextlib")):
            break
        frame = frame.f_back
    return frame


class _OrderedSet(set[Any]):
    """Iterates in the order of insertion, where a plain set follows the addresses of its items."""

    def __init__(self, items: Iterable[Any] = ()) -> None:
        self._added: OrderedDict[Any, None] = OrderedDict.fromkeys(items)
        """Other methods than these change the set alone."""
        super().__init__(self._added)

    def add(self, item: Any) -> None:
        self._added[item] = None
        super().add(item)

    def discard(self, item: Any) -> None:
        self._added.pop(item, None)
        super().discard(item)

    def pop(self) -> Any:
        while self._added:
            if (item := self._added.popitem(last=False)[0]) in self:
                super().discard(item)
                return item
        return super().pop()

    def __iter__(self) -> Iterator[Any]:
        others = [each for each in super().__iter__() if each not in self._added]
        return iter([each for each in self._added if each in self] + others)


def _new_set(items: Iterable[Any] = ()) -> set[Any]:
    """For `wait`, `TaskGroup`, and `as_completed`, which starts its coroutines in the order of a set."""
    scope = current_scope.get()
    return _OrderedSet(items) if scope is not None and scope.timeouts.is_ordered else set(items)
