"""Puts a step's changes to its arguments into its frames, and takes them from there."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from typing import Any

from .._changes._tracker import Tracker
from .._errors import InvalidOutput
from .._network._connection import Frame
from .._threads import current_observer
from .._values import _json
from ._execution import Execution
from ._thread_keys import THREAD_SCOPE


class StepChanges:
    """Does nothing in a run without an order, whose node may not keep the changes."""

    def __init__(self, execution: Execution, key: str, caller: Tracker | None, tracker: Tracker | None) -> None:
        self._execution, self._key, self._caller, self._tracker = execution, key, caller, tracker

    def step_fields(self, fields: Frame) -> Frame:
        if "@" in self._key and THREAD_SCOPE.search(self._key):
            fields = {**fields, "eager": True}
        return (
            {**fields, "digest": "*"} if "digest" in fields and self._tracker and self._tracker.is_unsettled else fields
        )

    def executing(self) -> contextlib.AbstractContextManager[None]:
        return self._tracker.executing() if self._tracker else contextlib.nullcontext()

    async def settle(self) -> None:
        if self._tracker is not None:
            await self._tracker.wait_for_large_records()

    def end_fields(self, fields: Frame) -> Frame:
        if self._tracker is None:
            return fields
        return fields | self._tracker.record(lambda: _json.VALUE_BYTES_MAX - len(_json.encode(fields)))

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
            if self._execution.has_changed:
                await self._execution.stall(self._key, str(error))
            self._execution.warn(self._key, error.message)


@contextlib.contextmanager
def watching(execution: Execution, key: str, data: Mapping[str, Any] | None) -> Iterator[StepChanges]:
    if not isinstance(caller := current_observer.get(), Tracker):
        yield StepChanges(execution, key, None, None)
        return
    with caller.step(key, data or {}, may_repeat=key.startswith(execution.repeatable)) as tracker:
        yield StepChanges(execution, key, caller, tracker)
