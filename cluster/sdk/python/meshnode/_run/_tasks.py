"""The task factory, which gives each task of a run its scope, and a hash that is the same in every execution."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import gc
import inspect
import itertools
import sys
import weakref
import zlib
from collections.abc import Callable
from types import FrameType
from typing import Any

from .. import _patches, _threads
from ._awaits import Call
from ._scope import Scope, StepScope, current_scope, is_in
from ._ties import Tie, tie_of
from ._wakeups import Wakeup, Wakeups, is_in_delivery
from ._wrappers import module_of, unwrapped

_RESUMABLE = inspect.CO_COROUTINE | inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR
_numbers = itertools.count()
_reached: contextvars.ContextVar[list[object] | None] = contextvars.ContextVar("meshnode_probe", default=None)
_outer_factories: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, object] = weakref.WeakKeyDictionary()
"""Those that were installed after ours, and call it."""


def install_task_factory(loop: asyncio.AbstractEventLoop) -> None:
    """Call it often, since a program may replace the factory at any time."""
    factory = loop.get_task_factory()
    if isinstance(factory, _TaskFactory) or (factory is not None and factory is _outer_factories.get(loop)):
        return
    is_outer, is_plain, is_eager = (False, True, False) if factory is None else contextvars.Context().run(_probe, loop)
    if is_outer:
        _outer_factories[loop] = factory
    else:
        _patches.set_task_factory(loop, _TaskFactory(factory, is_plain, is_eager))


def _probe(loop: asyncio.AbstractEventLoop) -> tuple[bool, bool, bool]:
    """Whether the loop's factory calls ours, returns a plain task that it does not keep or change, and is eager."""

    async def nothing() -> None:
        pass

    reached: list[object] = []
    _reached.set(reached)
    task: Any = loop.create_task(nothing())
    control = asyncio.Task(nothing(), loop=loop)
    is_kept = sys.getrefcount(task) > sys.getrefcount(control)
    # A task can have attributes, but it has no `__dict__`.
    states = [task.__getstate__()] if hasattr(task, "__getstate__") else gc.get_referents(task)
    has_attributes = any(type(each) is dict and each for each in states)
    is_changed = type(task) is not asyncio.Task or task._callbacks or has_attributes
    return bool(reached), not (is_kept or is_changed), task.done()


def _leaves_stale_cancel(task: asyncio.Task[Any], caller: FrameType) -> bool:
    """Before Python 3.13, a TaskGroup that cancels its parent at the end of its block never calls `uncancel`."""
    if sys.version_info >= (3, 13) or caller.f_globals.get("__name__") != "asyncio.taskgroups":
        return False
    group = caller.f_locals["self"]
    return bool(group._exiting and group._parent_task is task)


class _Task(asyncio.Task[Any]):
    """Its hash does not come from its address, so a set of tasks has the same order in every execution."""

    cancels = 0
    """Python 3.10 has no `cancelling`."""
    stale_cancels = 0
    """Those that `cancelling` keeps counting, although a TaskGroup has caught them."""
    on_waiter: Callable[[], object] | None = None
    """Called soon after something has begun to wait for it."""

    def __init__(self, coroutine: Any, place: str, **options: Any) -> None:
        self._hash, self._creation_number = zlib.crc32(place.encode()), next(_numbers)
        super().__init__(coroutine, **options)

    def __hash__(self) -> int:
        return self._hash

    def add_done_callback(self, callback: Callable[[Any], object], /, **options: Any) -> None:
        super().add_done_callback(callback, **options)
        if self.on_waiter is not None:
            self.get_loop().call_soon(self.on_waiter, context=contextvars.Context())

    def cancel(self, msg: Any = None) -> bool:
        self.cancels += 1
        if sys.version_info >= (3, 11):  # The program may have called `uncancel` itself.
            self.stale_cancels = min(self.stale_cancels, self.cancelling())
        self.stale_cancels += _leaves_stale_cancel(self, sys._getframe(1))
        detached = self._detach_wakeups() if is_in_delivery(sys._getframe(1)) else []
        try:
            return super().cancel(msg)
        finally:
            for wakeups, each in detached:
                wakeups.hold(each) if each.future.done() else each.attach()

    def _detach_wakeups(self) -> list[tuple[Wakeups, Wakeup]]:
        """Takes the callbacks from the future that it awaits, so that the cancel does not schedule them."""
        future, detached = getattr(self, "_fut_waiter", None), []
        if future is None:
            return []
        for callback, context in list(future._callbacks or ()):
            if (scope := context.get(current_scope)) and (wakeups := scope.timeouts.wakeups_for(scope)):
                number = getattr(getattr(callback, "__self__", None), "_creation_number", self._creation_number)
                future.remove_done_callback(callback)
                detached.append((wakeups, Wakeup(number, future, callback, context)))
        return detached


class _IdleLoop:
    """Stands in for the loop, so that another factory's task never starts, not even eagerly."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self.context = contextvars.copy_context()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loop, name)

    def is_running(self) -> bool:
        return False

    def call_soon(self, *_: object, context: contextvars.Context | None = None) -> None:
        self.context = self.context if context is None else context


class _TaskFactory:
    def __init__(self, previous: Any, is_plain: bool, is_eager: bool) -> None:
        self._previous, self._is_plain, self._is_eager = previous, is_plain, is_eager

    def __call__(self, loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> Any:
        if (creator := current_scope.get()) is None:
            if (reached := _reached.get()) is not None:
                reached.append(self)
            if isinstance(coroutine, Call) and not is_in(asyncio.tasks.gather, sys._getframe(1)):
                coroutine.claim()
            return self._create(loop, coroutine, options)
        timeouts, inner = creator.timeouts, unwrapped(coroutine, creator.package)
        frame = sys._getframe(1)
        caller = frame if loop.get_task_factory() is self else _beyond_factories(frame)
        # A call in a `gather` counts once it starts, so a `gather` that is never awaited fails the run.
        if isinstance(inner, Call) and not is_in(asyncio.tasks.gather, caller):
            inner.claim()
        is_first = not timeouts.tasks
        is_current = is_first or _is_current(creator, coroutine, inner)
        # The task of a blocking call is in no set, so the previous factory makes no difference to it.
        if is_current and not is_first and self._previous is not None and module_of(inner) != _threads.__name__:
            timeouts.format.note_departure(creator)
        is_unwrapped = is_first or (is_current and looks_through(creator, coroutine, inner))
        scope = creator.for_task(inner, caller) if is_unwrapped else creator.for_task(coroutine, frame)
        if options.get("context") is not None:
            options["context"] = options["context"].copy()
            options["context"].run(current_scope.set, scope)
        token, is_own = current_scope.set(scope), scope.created_by == (scope.package, creator)
        is_programs = scope is not creator and scope.is_program_task
        # A step may take its first inner step later. Journals have the order of an eager factory.
        needs_order = is_own or not scope.is_plain_step or (is_programs and self._is_plain and not self._is_eager)
        try:
            if timeouts.is_ordered and needs_order and (is_current or self._previous is None):
                task = self._create_ordered(loop, coroutine, scope, options)
                if not isinstance(task, _Task) and not is_first:
                    timeouts.note_foreign_task()
            else:
                task = self._create(loop, coroutine, options)
        finally:
            current_scope.reset(token)
        timeouts.has_branches |= not is_first and not scope.is_plain_step
        timeouts.tasks[task] = scope
        if scope.step is not None and scope is not creator:
            scope.task = weakref.ref(task)
            if is_programs and timeouts.is_ordered:
                scope.step.created[task] = scope.prefix
                loop.call_soon(_note_shield, scope.step, task, scope.prefix, context=contextvars.Context())
        if is_own:
            creator.note_task(task)
        if isinstance(inner, Call) and inner is not task.get_coro():
            task.add_done_callback(functools.partial(_pass_on_cancel, inner))
        return task

    def _create(self, loop: asyncio.AbstractEventLoop, coroutine: Any, options: dict[str, Any]) -> Any:
        if self._previous is None:
            return asyncio.Task(coroutine, loop=loop, **options)
        return self._previous(loop, coroutine, **options)

    def _create_ordered(
        self, loop: asyncio.AbstractEventLoop, coroutine: Any, scope: Scope, options: dict[str, Any]
    ) -> Any:
        """A `_Task` takes over the coroutine, the name and the context of the previous factory's task."""
        place = f"{scope.prefix}{scope.taken}.{scope.count(f'#{scope.taken}')}"
        if self._previous is None:
            return _Task(coroutine, place, loop=loop, **options)
        idle = _IdleLoop(loop)
        draft = self._previous(idle if self._is_plain else loop, coroutine, **options)
        if draft.get_loop() is not idle:
            return draft
        draft._log_destroy_pending = False
        options = {**options, "name": draft.get_name()}
        if sys.version_info >= (3, 11):
            options["context"] = idle.context
        return _Task(draft.get_coro(), place, loop=loop, **options)


def _note_shield(step: StepScope, task: asyncio.Task[Any], prefix: str) -> None:
    """By now the task's creator awaits something."""
    if tie_of(task) is Tie.SHIELDED:
        step.shielded[task] = prefix


def _is_current(creator: Scope, coroutine: Any, inner: Any) -> bool:
    rules, module = creator.timeouts.format, module_of(inner)
    wrapper = None if inner is coroutine else getattr(coroutine, "__qualname__", "task")
    if module == _threads.__name__:
        return rules.is_current_for_thread(creator, wrapper)
    if rules.is_current(creator):
        return True
    # A journal without the event may still show that a library's task had no wrapper.
    is_named = wrapper is not None and module.partition(".")[0] != creator.package
    return is_named and wrapper not in rules.task_names and getattr(inner, "__qualname__", None) in rules.task_names


def looks_through(creator: Scope, coroutine: Any, inner: Any) -> bool:
    """Whether a task gets the name of the inner coroutine, in a run that has the current format."""
    if inner is coroutine:
        return True
    rules, wrapper = creator.timeouts.format, getattr(coroutine, "__qualname__", "task")
    is_library = module_of(inner).partition(".")[0] not in (creator.package, "meshnode")
    has_same_key = is_library and wrapper == getattr(inner, "__qualname__", None)
    if not has_same_key and rules.keeps(wrapper):
        return False
    rules.note_departure(creator, wrapper)
    return True


def _beyond_factories(frame: FrameType) -> FrameType:
    """The nearest frame that is asyncio's or a coroutine's."""
    while frame.f_back and not frame.f_code.co_flags & _RESUMABLE:
        if frame.f_globals.get("__name__", "").startswith("asyncio."):
            break
        frame = frame.f_back
    return frame


def _pass_on_cancel(call: Any, task: asyncio.Task[Any]) -> None:
    """A wrapper that is canceled before its start never reaches the call inside it."""
    if task.cancelled() and inspect.getcoroutinestate(call) == inspect.CORO_CREATED:
        with contextlib.suppress(asyncio.CancelledError):
            call.throw(asyncio.CancelledError())
