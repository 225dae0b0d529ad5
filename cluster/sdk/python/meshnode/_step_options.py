"""Steps with a timeout, a durable retry or an undo function."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from . import _threads
from ._durations import SLEEP_MS_MAX, Seconds, milliseconds
from ._errors import InvalidOutput, StepTimeout, TooLarge, from_wire
from ._scope import Scope
from ._steps import Retry, run_step

if TYPE_CHECKING:
    from ._execution import Execution

Body = Callable[[], Awaitable[Any]]
# How long a function may clean up after its timeout. After that it runs on, and its result is dropped.
_CLEANUP_SECONDS = 5


@dataclass(frozen=True)
class Options:
    timeout: float | None = None
    retry: Retry | None = None
    undo: Callable[[Any], object] | None = None

    @classmethod
    def checked(cls, timeout: Seconds | None, retry: Retry | int | None, undo: Any) -> Options:
        if timeout is not None and milliseconds(timeout) == 0:
            raise ValueError(f"a step's timeout is more than 0 s, not {timeout!r}")
        if not isinstance(retry, Retry | int | None):
            raise TypeError(f"retry is a Retry or a number of attempts, not {retry!r}")
        if undo is not None and not callable(undo):
            raise TypeError(f"undo is a function that takes the step's result, not {undo!r}")
        seconds = None if timeout is None else milliseconds(timeout) / 1000
        return cls(seconds, Retry(retry) if isinstance(retry, int) else retry, undo)


async def run_tries(
    execution: Execution, scope: Scope, key: str, fields: dict[str, Any], body: Body, options: Options, **rest: Any
) -> Any:
    """Each try is a step, `KEY`, `KEY~2` and so on, and each pause is a sleep. `rest` goes to `run_step`."""
    if options.timeout is not None:
        body = functools.partial(_limited, body, options.timeout, key)
    if options.undo is not None:
        fields = {**fields, "undo": True}
    policy, number, current = options.retry or Retry(1), 1, key

    def is_retried(error: Exception) -> bool:
        # A result that cannot be recorded comes from a function that has had its effect.
        is_final = isinstance(error, InvalidOutput | TooLarge) or number >= policy.attempts
        return isinstance(error, policy.on) and not is_final

    pauses = policy.pauses()
    while True:
        try:
            value = await run_step(execution, scope, current, fields, body, is_retried=is_retried, **rest)
            break
        except Exception as error:
            if not is_retried(error):
                raise
        number += 1
        current, fields = f"{key}~{number}", {**fields, "of": key}
        pause = milliseconds(min(next(pauses), SLEEP_MS_MAX / 1000))
        if (slept := await execution.request("sleep", f"{current}~wait", {"ms": pause})).get("error"):
            raise from_wire(slept["error"])
    if options.undo is not None and execution.undo is not None:
        undo = functools.partial(_discarding, options.undo, value)
        await execution.undo.note(current, fields["name"], undo, Options(options.timeout, options.retry))
    return value


async def _limited(body: Body, seconds: float, key: str) -> Any:
    """Unlike `asyncio.wait_for`, it tells its own timeout from a `TimeoutError` of the function."""

    async def call() -> Any:
        return await body()

    task = asyncio.create_task(call())
    task.add_done_callback(lambda _: task.cancelled() or task.exception())
    try:
        if (await asyncio.wait([task], timeout=seconds))[0]:
            return task.result()
    finally:
        if task.cancel():
            await asyncio.wait([task], timeout=_CLEANUP_SECONDS)
    raise StepTimeout(f"the step '{key}' did not finish within {seconds:g} s")


async def _discarding(function: Callable[[Any], object], value: Any) -> None:
    await _threads.invoke(function, value)
