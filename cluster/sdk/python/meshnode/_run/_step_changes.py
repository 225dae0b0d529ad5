"""Puts a step's changes to its arguments into its frames, and takes them from there."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from typing import Any

from .._changes._tracker import Tracker
from .._errors import InvalidOutput
from .._network._connection import Frame
from .._threads import current_observer
from .._values import _json
from ._execution import Execution
from ._thread_keys import THREAD_SCOPE

_LOSS = "loss"
_REDACTED = "[redacted]"
_REASON = "step {} {}, so a replay may have other data; have the step return its changes, and apply them in the handler"


class StepChanges:
    """Does nothing in a run without an order, whose node may not keep the changes."""

    def __init__(self, execution: Execution, key: str, caller: Tracker | None, tracker: Tracker | None) -> None:
        self._execution, self._key, self._caller, self._tracker = execution, key, caller, tracker

    def __enter__(self) -> StepChanges:
        return self

    def __exit__(self, *_: object) -> None:
        if self._tracker is not None:
            with self._tracker:
                if self._tracker.conflict is not None:
                    _refuse(self._execution, self._key, self._tracker.conflict)

    def step_fields(self, fields: Frame, without_digest: Callable[[], Frame] | None) -> Frame:
        if "@" in self._key and THREAD_SCOPE.search(self._key):
            fields = {**fields, "eager": True}
        if "digest" in fields and self._tracker and self._tracker.is_unsettled:
            return {**fields, "digest": "*", **(without_digest() if without_digest else {})}
        return fields

    def executing(self) -> contextlib.AbstractContextManager[None]:
        return self._tracker.executing() if self._tracker else contextlib.nullcontext()

    async def settle(self) -> None:
        if self._tracker is not None:
            await self._tracker.wait_for_large_records()

    def end_fields(self, fields: Frame) -> Frame:
        if self._tracker is None:
            return fields
        return fields | self._tracker.record(lambda: _json.VALUE_BYTES_MAX - len(_json.encode(fields)))

    def keep_edits(self) -> None:
        if self._tracker is not None:
            self._tracker.keep_edits()

    def cancel_fields(self) -> Frame:
        """The data of a cancel's event. The node redacts it, and cannot refuse it as it does an `end` frame."""
        fields = self.end_fields({})
        count = fields.get("changes", "").count(_REDACTED)
        return {**fields, "placeholders": count} if count else fields

    async def replay_cancel(self, data: Frame) -> None:
        if data.get("changes", "").count(_REDACTED) != data.get("placeholders", 0):
            problem = f"the canceled step {self._key} put a secret into its arguments, which is not recorded"
            await self._execution.stall(self._key, f"{problem}; read the secret inside each step that uses it")
        await self.replay(data)

    async def replay(self, answer: Frame) -> None:
        order, text = self._execution.order, answer.get("changes")
        if text is None or order is None or self._caller is None or self._tracker is None:
            return
        if self._caller.must_wait_for_threads(text):
            order.pause()
            try:
                await self._caller.wait_for_threads(text)
            finally:
                order.resume()
        try:
            self._tracker.replay(text)
        except InvalidOutput as error:
            if self._execution.has_changed or self._execution.undo is None:
                await self._execution.stall(self._key, str(error))
            self._execution.warn(self._key, error.message)


def watching(execution: Execution, key: str, data: Mapping[str, Any] | None) -> StepChanges:
    """For a `with` block, which ends when the step's outcome is handed out."""
    if not isinstance(caller := current_observer.get(), Tracker):
        return StepChanges(execution, key, None, None)
    if (order := execution.order) is not None and order.events:
        # A retry may have kept the event, and discarded its step.
        order.take(
            _LOSS, key, lambda event: lambda: _refuse(execution, key, event.data) if order.has_recorded(key) else None
        )
    tracker = caller.step(key, data or {}, may_repeat=key.startswith(execution.repeatable))
    return StepChanges(execution, key, caller, tracker)


def note_loss(execution: Execution, noted: set[str], key: str, cause: str) -> None:
    """Warns, and tells later executions that they cannot repeat a step's changes."""
    if execution.is_stopped or key in noted:
        return
    if asyncio._get_running_loop() is not execution.loop:
        execution.loop.call_soon_threadsafe(note_loss, execution, noted, key, cause)
        return
    noted.add(key)
    execution.warn(key, _REASON.format(key, cause))
    if execution.order is not None and execution.is_ordered:
        execution.order.record(_LOSS, key, [key], cause)
        execution.order.flush()


def _refuse(execution: Execution, key: str, cause: str) -> None:
    if execution.undo is None and not execution.is_stopped:
        execution.report_stall(key, _REASON.format(key, cause))
