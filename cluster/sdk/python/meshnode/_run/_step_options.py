"""Steps with a timeout, a durable retry or an undo function."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import Any

from .. import _threads
from .._errors import InvalidOutput, StepTimeout, TooLarge, from_wire
from .._values._durations import milliseconds
from ._execution import Execution
from ._options import Body, Options, Retry, RetryAfter, pause_after
from ._replay_waits import ReplayClock
from ._scope import Scope
from ._steps import current_step, report_lost_task, run_step

# How long a function may clean up after its timeout. After that it runs on, and its result is dropped.
_CLEANUP_SECONDS = 5

before_undoable: ContextVar[Callable[[], Awaitable[None]] | None] = ContextVar("meshnode_undoable", default=None)
"""For an adapter whose replay passes over code: records how an undo can get back to the current place."""


async def run_tries(
    execution: Execution, scope: Scope, key: str, fields: dict[str, Any], body: Body, options: Options, **rest: Any
) -> Any:
    """Each try is a step, `KEY`, `KEY~2` and so on, and each pause is a sleep. `rest` goes to `run_step`."""
    if options.timeout is not None:
        body = functools.partial(_limited, execution, body, options.timeout, key)
    if options.undo is not None:
        fields = {**fields, "undo": True}
        if execution.undo is None and (record_place := before_undoable.get()) is not None:
            await record_place()
    policy, number, current = options.retry or Retry(1), 1, key
    unanswered: set[str] = set()
    rest["unanswered"] = unanswered

    def is_retried(error: Exception) -> bool:
        # A result that cannot be recorded comes from a function that has had its effect.
        is_final = isinstance(error, InvalidOutput | TooLarge) or number >= policy.attempts
        return isinstance(error, (policy.on, RetryAfter)) and not is_final and not unanswered

    async def note(value: Any) -> None:
        if options.undo is not None and execution.undo is not None:
            undo = functools.partial(_discarding, options.undo, value)
            await execution.undo.note(current, fields["name"], undo, Options(options.timeout, options.retry))

    pauses = policy.pauses()
    while True:
        try:
            return await run_step(execution, scope, current, fields, body, is_retried=is_retried, on_value=note, **rest)
        except Exception as error:
            if not is_retried(error):
                raise
            pause = milliseconds(pause_after(error, next(pauses)))
        number += 1
        current, fields = f"{key}~{number}", {**fields, "of": key}
        try:
            slept = await execution.request("sleep", f"{current}~wait", {"ms": pause})
        except asyncio.CancelledError:
            report_lost_task(execution, key, is_last_try=True)
            raise
        if slept.get("error"):
            raise from_wire(slept["error"])


async def _limited(execution: Execution, body: Body, seconds: float, key: str) -> Any:
    """Unlike `asyncio.wait_for`, it tells its own timeout from a `TimeoutError` of the function."""

    async def call() -> Any:
        with execution.containing_exit(), _threads.observed(_threads.current_observer.get()):
            return await body()

    task = asyncio.create_task(call())
    task.add_done_callback(lambda _: task.cancelled() or task.exception())
    step = current_step.get()
    clock = ReplayClock(execution.replay_waits, step.key if step else None)
    try:
        await asyncio.wait([task], timeout=seconds)
        while not task.done() and (waited := clock.take()):
            await asyncio.wait([task], timeout=waited)
        # A step that waits because of a stall is not late.
        while not task.done() and step and step.key in execution.blocked_steps():
            await asyncio.wait([task], timeout=max(seconds, 1))
        if task.done():
            return task.result()
    finally:
        clock.stop()
        if task.cancel():
            await asyncio.wait([task], timeout=_CLEANUP_SECONDS)
    raise StepTimeout(f"the step '{key}' did not finish within {seconds:g} s")


async def _discarding(function: Callable[[Any], object], value: Any) -> None:
    await _threads.invoke(function, value)
