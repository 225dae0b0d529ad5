"""Keeps a replay from hanging when the function does not reach what the journal has next."""

from __future__ import annotations

import asyncio
import contextvars
from types import CodeType, FrameType
from typing import Any

from .. import _threads
from ._execution import Execution
from ._order import CANCEL, Order
from ._positions import OUTCOME, REQUEST, Need, Position
from ._stalls import awaiting

_POLL_SECONDS = 0.1
# Code between steps may wait for real I/O.
_DEADLINE_SECONDS = 10
# If changed code takes another step in the same branch.
_CHANGED_SECONDS = 2
# If all tasks wait for steps, or the order is only a hint.
_SHORT_SECONDS = 0.5
# If nothing is held back, and tasks wait for a queue or an event, which another run may be using.
_DEADLOCK_SECONDS = 30
# How long `asyncio.sleep` or another timer puts the deadline off: if it may lead to what is missing, and otherwise.
_SLEEP_SECONDS_MAX = {True: 3600, False: 20}
_QUEUES = ("Queue.get", "Queue.join", "Event.wait", "Condition.wait")
_LOCKS = ("Lock.acquire", "Semaphore.acquire")
_GROUPS = ("_wait", "TaskGroup.__aexit__", "TaskGroup._aexit")
# The modules, and the further functions, in which a task waits for other tasks.
_PRIMITIVES = ("asyncio.queues", "asyncio.locks", "asyncio.taskgroups")
_JOINS = (("asyncio.tasks", "_wait"), ("asyncio.tasks", "wait_for"))


class Watchdog:
    def __init__(self, execution: Execution, order: Order) -> None:
        self._execution, self._order = execution, order
        self._handle: asyncio.TimerHandle | None = None
        self._progress = (-1, -1)
        self._polls = self._awake = self._blocked = self._resting = 0
        """Since the last progress: all polls, and the latest ones without a sleep, with all tasks blocked, and with
        all tasks at rest. Time in which a handler blocks the loop does not count."""
        self._hurried: Position | None = None

    def start(self) -> None:
        if self._handle is None:
            self._handle = contextvars.Context().run(self._execution.loop.call_later, _POLL_SECONDS, self._poll)
        self._end_lone_sleep()

    def _end_lone_sleep(self) -> None:
        """Sleeps that overlapped would otherwise follow one another, since each holds back all later positions."""
        missing = self._order.missing()
        if missing is None or missing.kind != REQUEST or missing is self._hurried or self._order.unanswered:
            return
        tasks = self._execution.timeouts.tasks
        moving = [tasks[task] for task in self._moving_tasks() if not _waits_in(task, _QUEUES + _LOCKS + _GROUPS)]
        is_alone = len(moving) == 1 and missing.key.startswith(moving[0].prefix)
        if is_alone and (sleep := moving[0].sleep) and not sleep.done():
            self._hurried = missing
            sleep.set_result(None)

    def _poll(self) -> None:
        execution, order, self._handle = self._execution, self._order, None
        canceled = sorted(execution.canceled & execution.requests.keys()) if execution.is_ordered else []
        if execution.is_stopped or (order.is_live and not canceled):
            return
        self.start()
        if execution.is_stalled:
            return self._hold_up_blocked_steps()
        order.wake()  # A timeout may have waited for a task's I/O.
        missing, progress = order.missing(), (order.handed_out, len(order.asked))
        only_waits = canceled and len(canceled) == len(execution.requests) and not execution.busy_tasks
        if progress != self._progress or order.unanswered or not (missing or only_waits):
            self._progress, self._polls, self._awake, self._blocked, self._resting = progress, 0, 0, 0, 0
            return
        self._polls += 1
        sleeps = self._sleeps(missing.key if missing and missing.kind != CANCEL else None)
        self._awake = 0 if sleeps else self._awake + 1
        self._blocked = 0 if sleeps or self._moving_tasks() else self._blocked + 1
        self._resting = self._resting + 1 if missing and missing.is_copied and not sleeps and self._rests() else 0
        if self._resting * _POLL_SECONDS >= _SHORT_SECONDS:
            order.give_up(lambda each: each.is_copied)
        elif missing is not None:
            self._check(missing)
        elif execution.undo is None and self._is_overdue(is_changed=execution.has_changed):
            scope = execution.requests[canceled[0]].scope
            lacks_events = execution.has_changed or execution.frame["order"]["copied"]
            if lacks_events and scope is not None and (timers := scope.active_timers()):
                return timers[0].expire()
            self._stall_at_canceled(canceled[0])

    def _hold_up_blocked_steps(self) -> None:
        """After a stall, the replay passes over the missing position only if a step around it ends."""
        execution, blocked = self._execution, self._execution.blocked_steps()
        if (missing := self._order.missing()) is not None:
            around = [each.step for each in execution.busy_scopes if missing.key.startswith(each.prefix)]
            if all(step.key in blocked for step in around if step):
                execution.hold_up(blocked)

    def _stall_at_canceled(self, key: str) -> None:
        code = "the earlier code" if self._execution.has_changed else "an earlier execution"
        self._execution.report_stall(key, f"the code waits for step {key}, which {code} canceled")

    def _check(self, missing: Position) -> None:
        execution, order, key = self._execution, self._order, missing.key
        recorded, new = order.waiting()
        rival = next((each for each in new if each.rpartition("/")[0] == key.rpartition("/")[0]), None)
        if execution.is_ordered and (recorded or new or execution.requests) and self._settles_lock(key):
            return
        if recorded is None and not new and not execution.requests:
            if self._awake * _POLL_SECONDS >= _DEADLOCK_SECONDS and all(
                _waits_in(task, _QUEUES) for task in self._moving_tasks()
            ):
                execution.report_stall(key, f"the code waits for a queue or an event where the journal has step {key}")
            return
        if not self._is_overdue(is_changed=execution.has_changed and rival is not None):
            return
        self._progress = (-1, -1)
        if missing.is_copied and missing.kind == OUTCOME and execution.is_ordered:
            return order.give_up(lambda each: each.is_copied)
        if missing.need is not Need.REQUIRED:
            place = key.rpartition("/")[0] if execution.is_ordered else ""
            is_outcome = missing.kind == OUTCOME
            return order.give_up(
                lambda each: (
                    each.need is Need.LIKELY and (each.key.startswith(place) if is_outcome else each.key == key)
                )
            )
        if rival is not None and not execution.handler.is_strict:
            execution.replay_waits.expect_stall(rival)
            return order.give_up(lambda _: True)  # The node then stalls the run at the new step.
        other = rival or recorded or next(iter(new or execution.requests))
        if other in execution.canceled:
            return self._stall_at_canceled(other)
        action = "takes the new step" if other in new else "waits for step"
        execution.report_stall(key, f"the code {action} {other} where the journal has step {key}")

    def _rests(self) -> bool:
        """Whether a new request is held back, and each task waits for the node or for another task.

        A retry may reach its later copies only after the step that it executes again.
        """
        if not self._order.waiting()[1]:
            return False
        places = [_place(task) for task in self._moving_tasks()]
        # The thread of a plain function is at rest while a task makes a call of the context for it.
        calls = sum(not task.done() and _serves_thread(task) for task in self._execution.timeouts.tasks)
        others = [module for module, name in places if module not in _PRIMITIVES and (module, name) not in _JOINS]
        return len(others) <= calls and all(module == _threads.__name__ for module in others)

    def _is_overdue(self, is_changed: bool) -> bool:
        if (self._blocked if self._execution.is_ordered else self._polls) * _POLL_SECONDS >= _SHORT_SECONDS:
            return True
        return self._awake * _POLL_SECONDS >= (_CHANGED_SECONDS if is_changed else _DEADLINE_SECONDS)

    def _settles_lock(self, key: str) -> bool:
        """Whether the task of the missing step waits for a lock.

        Another run will release it, but a task of this run may need a later outcome first. asyncio does not know the
        holder, so a task in the same function counts as one.
        """
        tasks, seconds = self._execution.timeouts.tasks, self._polls * _POLL_SECONDS
        waiters = {task for task in tasks if not task.done() and _waits_in(task, _LOCKS)}
        waiter = next((task for task in waiters if key.startswith(tasks[task].prefix)), None)
        if waiter is None:
            return False
        callers = set(_functions(waiter)[-3:])
        is_held_here = any(not callers.isdisjoint(_functions(task)) for task in set(tasks) - waiters)
        if seconds >= (_CHANGED_SECONDS if is_held_here else _DEADLOCK_SECONDS):
            self._execution.has_left_order = True
            self._execution.warn(key, f"step {key} waited for a lock, so the replay goes on in another order")
            self._order.give_up(lambda _: True)
        return True

    def _sleeps(self, key: str | None) -> bool:
        """Without a key, a cancel is missing, which any task may cause."""
        now = self._execution.loop.time()
        since = now - self._polls * _POLL_SECONDS
        return any(
            now < alarm.when() < since + _SLEEP_SECONDS_MAX[key is None or key.startswith(scope.prefix)]
            for task, scope in self._execution.timeouts.tasks.items()
            for alarm in scope.alarms
            if not task.done() and not alarm.cancelled()
        )

    def _moving_tasks(self) -> list[asyncio.Task[Any]]:
        """Those that wait neither for the node nor for other tasks, and so may move by themselves."""
        tasks = {task for task in self._execution.timeouts.tasks if not task.done()}
        own = tasks | {each.answer for each in self._execution.requests.values()}

        def is_own(future: Any) -> bool:
            parts = getattr(future, "_children", None)
            return future in own or (parts is not None and all(each.done() or is_own(each) for each in parts))

        return [task for task in tasks if not is_own(getattr(task, "_fut_waiter", None))]


def _waits_in(task: asyncio.Task[Any], functions: tuple[str, ...]) -> bool:
    coroutine: Any = task.get_coro()
    while hasattr(inner := getattr(coroutine, "cr_await", None), "cr_frame"):
        coroutine = inner
    return getattr(coroutine, "__qualname__", "") in functions


def _place(task: asyncio.Task[Any]) -> tuple[str, str]:
    """The module and the function in which the task waits."""
    frames = [each for each in awaiting(task.get_coro()) if type(each) is FrameType]
    return (frames[-1].f_globals.get("__name__", ""), frames[-1].f_code.co_name) if frames else ("", "")


def _serves_thread(task: asyncio.Task[Any]) -> bool:
    return getattr(task.get_coro(), "__qualname__", "").startswith(f"{_threads.block.__name__}.")


def _functions(task: asyncio.Task[Any]) -> list[CodeType]:
    return [each.f_code for each in awaiting(task.get_coro()) if type(each) is FrameType]
