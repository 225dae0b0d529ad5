"""Continues a task that has outlived its step, or stalls a replay that would drop the rest of it.

A replay does not call the function of a step that has ended or was canceled, so it does not create that step's tasks.
An event without a position therefore marks a task that has taken steps and outlives its step, and a second one takes
the mark back at the task's end. They have the kind of a cleanup's mark, since every SDK passes over those. Their key is
the task's prefix.

A step that is still open executes again, and its cancel could then come before it has created the task. So the first
request of a task that may survive a cancel has a position, which holds back what has followed it. A step's own timeout
follows the clock, so a shielded task is also marked from its first step on.

A loose task is often awaited later, so it gets a weaker mark, which is sent with that position. This mark counts only
if the step executes again, and fails for good or is canceled before any of its tries has created the task.
"""

from __future__ import annotations

import asyncio
import contextvars
import re
from collections.abc import Callable
from typing import Any

from ._order import Order
from ._positions import CLEANUP, REQUEST, unpositioned
from ._scope import Scope, StepScope, as_prefix
from ._ties import Tie, is_abandoned, tie_of

ADVICE = "create the task in the handler, and await it there"
_LOOSE = "loose"
"""Follows the prefix in the key of a weaker mark. No step has such a key, since it lacks a number."""


class Leftovers:
    """Those of one execution."""

    def __init__(self, order: Order, is_stopped: Callable[[], bool]) -> None:
        self._order, self._is_stopped = order, is_stopped
        latest = {event["key"]: event for event in order.cleanups}
        marks = {key: event["needs"][0] for key, event in latest.items() if event["data"]}
        self._lost: dict[str, str] = {key: step for key, step in marks.items() if key.endswith("/")}
        """The step of each unfinished task of an earlier execution, by prefix, until this one continues the task."""
        self._running: dict[str, set[asyncio.Task[Any]]] = {}
        """The marked tasks, by prefix. A task for a single call shares the prefix of its creator."""
        self._missing: dict[str, str] = {key: step for key, step in marks.items() if key.endswith(f"/{_LOOSE}")}
        """The step of each loose task of an earlier execution, by its mark, until this one creates the task."""
        self._loose: dict[asyncio.Task[Any], tuple[str, str]] = {}
        """The tasks that have the weaker mark, each with its mark and its step."""

    def note_request(self, scope: Scope, kind: str, key: str) -> None:
        """The current task asks for a step inside another, on behalf of the tasks that have created it."""
        tasks = [(each, each.task(), each.is_program_task) for each in scope.chain() if each.task]
        # A task for a single call has nothing left to do once the node has its request, unless it executes a function.
        if kind == "step" or scope.ended_step():
            tasks.append((scope, asyncio.current_task(), False))
        needs_position = False
        for each, task, is_programs in tasks:
            if (step := each.step) is None or task is None or task is step.task():
                continue
            tie = tie_of(task)
            # A library cancels its own tasks.
            may_survive = tie is Tie.SHIELDED or (tie is Tie.LOOSE and is_programs)
            is_first = task not in step.tasks and not step.has_ended
            needs_position |= may_survive and is_first
            step.tasks[task] = each.prefix
            if step.has_ended or tie is Tie.SHIELDED or each.prefix in self._lost:
                self._follow(task, each.prefix, step.key)
            if is_programs and is_first:
                self._follow_loose(task, each.prefix, step.key, is_new=tie is Tie.LOOSE and self._order.is_new(key))
        if needs_position and self._order.is_new(key):
            self._order.record(REQUEST, key, [key])

    def adopt_created(self, step: StepScope) -> bool:
        """Follows the loose tasks that the step has created again, and that have not asked for a step yet."""
        count = len(self._missing)
        for task, prefix in step.created.items() if count else ():
            if _loose_mark(prefix) in self._missing:
                step.tasks[task] = prefix
                self._follow_loose(task, prefix, step.key, is_new=False)
        return len(self._missing) < count

    def note_end(self, step: StepScope, tasks: dict[asyncio.Task[Any], str]) -> None:
        """The step's function has ended, and these tasks may go on. Their marks must precede the step's outcome."""
        if running := [task for task in tasks if not task.done()]:
            for task in running:
                self._follow(task, tasks[task], step.key)
        loose = [self._loose.pop(task) for task in step.tasks if task in self._loose]
        for mark in loose:
            self._mark(*mark, False)
        if running or loose:
            self._order.flush()

    def note_last_try(self, key: str) -> None:
        """The step has failed for good or was canceled, so the loose tasks that it has not created again are lost."""
        if missing := self._missing_in(key):
            for mark, step in missing:
                self._mark(mark, step, False)
                self._mark(prefix := mark.removesuffix(_LOOSE), key, True)
                self._lost[prefix] = key
            self._order.flush()

    def forget(self, key: str) -> None:
        """The step's function has executed again and returned, so it does not need the tasks that it has left out."""
        if lost := self._lost_in(key) + self._missing_in(key):
            for prefix, step in lost:
                self._mark(prefix, step, False)
            self._order.flush()

    def loss_in(self, key: str) -> str | None:
        """Why a replay must not pass this step."""
        for _, step in self._lost_in(key):
            return f"a task outlived step {step} and had not finished, and a replay cannot continue it; {ADVICE}"
        return None

    def _follow(self, task: asyncio.Task[Any], prefix: str, step: str) -> None:
        """Keeps the prefix marked until the task has ended."""
        if task.done() or task in self._running.get(prefix, ()):
            return

        def unmark(_: object) -> None:
            self._running[prefix].remove(task)
            if not self._running[prefix] and not self._is_stopped():
                self._mark(prefix, step, False)
                self._order.flush()

        if not self._running.setdefault(prefix, set()):
            self._mark(prefix, step, True)
        self._running[prefix].add(task)
        task.add_done_callback(unmark, context=contextvars.Context())

    def _follow_loose(self, task: asyncio.Task[Any], prefix: str, step: str, *, is_new: bool) -> None:
        """Keeps the weaker mark until the task has ended or is awaited, or its step has ended."""

        def check(_: object = None) -> None:
            if task in self._loose and (task.done() or tie_of(task) is Tie.AWAITED) and not self._is_stopped():
                self._mark(*self._loose.pop(task), False)
                self._order.flush()

        mark = _loose_mark(prefix)
        if mark not in self._missing:
            if not is_new or task.done() or is_abandoned(task):
                return
            self._mark(mark, step, True)
        self._loose[task] = mark, self._missing.pop(mark, step)
        task.add_done_callback(check, context=contextvars.Context())
        if hasattr(task, "on_waiter"):
            task.on_waiter = check
        check()

    def _lost_in(self, key: str) -> list[tuple[str, str]]:
        return [(prefix, step) for prefix, step in self._lost.items() if _lies_in(key, prefix, step)]

    def _missing_in(self, key: str) -> list[tuple[str, str]]:
        marks = self._missing.items()
        return [(mark, step) for mark, step in marks if _lies_in(_in_first_try(key), mark, _in_first_try(step))]

    def _mark(self, prefix: str, step: str, is_running: bool) -> None:
        self._lost.pop(prefix, None)
        self._missing.pop(prefix, None)
        self._order.unsent.append(unpositioned(CLEANUP, {"key": prefix, "needs": [step], "data": is_running}))


def _lies_in(key: str, prefix: str, step: str) -> bool:
    return step == key or prefix.startswith(f"{as_prefix(key)}/")


def _loose_mark(prefix: str) -> str:
    return _in_first_try(prefix) + _LOOSE


def _in_first_try(key: str) -> str:
    """Without the numbers of later tries, as in `KEY~2`."""
    return re.sub(r"(#\d+)~\d+(?=/|$)", r"\1", key)
