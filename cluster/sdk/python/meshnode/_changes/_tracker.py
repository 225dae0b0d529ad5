"""What steps use of this package."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import json
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from .._errors import InvalidOutput
from .._threads import current_observer
from ._edits import Author
from ._ledger import Ledger
from ._loans import Loan, take_back
from ._replayer import Replayer
from ._writer import Writer, edits_to_record

_THREAD_WAIT_SECONDS = 0.5
_POLL_SECONDS = 0.005
_REPEATED_BYTES_MAX = 64 << 10
_RECORD_WAIT_SECONDS = 10


@dataclasses.dataclass
class _Shared:
    ledger: Ledger
    warn: Callable[[str, str], None]
    applied: dict[str, Any] = dataclasses.field(default_factory=dict)
    loans: list[Loan] = dataclasses.field(default_factory=list)
    changed: dict[str, dict[int, Any]] = dataclasses.field(default_factory=dict)
    """For a step that this execution may ask for again, the objects that have its changes already, by id."""


class Tracker:
    """Follows the handler or one step. It is the `Observer` of that code."""

    def __init__(self, shared: _Shared, author: Author) -> None:
        self._shared, self._ledger, self._author = shared, shared.ledger, author
        self.released: dict[int, float] = {}

    @classmethod
    def of_handler(cls, handler: Callable[..., Any], package: str, warn: Callable[[str, str], None]) -> Tracker:
        ledger = Ledger(handler, package)
        return cls(_Shared(ledger, warn), ledger.handler)

    @property
    def is_watching(self) -> bool:
        return bool(self._ledger.steps)

    def enter(self) -> None:
        self._ledger.switch(self._author)

    def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Executes some of its code in a thread that otherwise works for another."""
        previous = self._ledger.switch(self._author)
        try:
            return function(*arguments)
        finally:
            self._ledger.switch(previous)

    def leave(self) -> bool:
        return self._ledger.activity.author_here() is not None and self._ledger.switch(None) is not None

    @contextlib.contextmanager
    def step(self, key: str, data: Mapping[str, Any], *, may_repeat: bool = False) -> Iterator[Tracker]:
        """Watches the data until the step's outcome is handed out."""
        with self._ledger.lock:
            step = self._ledger.open(key, self._author, data)
        try:
            yield Tracker(self._shared, step)
        finally:
            with self._ledger.lock:
                if may_repeat and step.recorded:
                    values = (each.container.value for each in step.recorded)
                    self._shared.changed.setdefault(key, {}).update((id(each), each) for each in values)
                self._ledger.close(step)
                # A replayed thread may ask for its step later than it did at first.
                if not self._ledger.steps and (may_repeat or not self._shared.applied):
                    self._ledger.labeled.clear()
                    self._ledger.labels.clear()

    @property
    def is_unsettled(self) -> bool:
        with self._ledger.lock:
            return self._ledger.is_unsettled(self._author)

    @contextlib.contextmanager
    def executing(self) -> Iterator[None]:
        ledger, step, outer = self._ledger, self._author, current_observer.get()
        with ledger.lock:
            ledger.switch(step, step.places)
            step.is_executing = True
            if self._shared.loans:
                self._shared.loans = take_back(step.key, self._shared.loans)
                ledger.look(step.places)
            began = ledger.tick()
        current_observer.set(self)
        try:
            yield
        finally:
            current_observer.set(outer)
            with ledger.lock:
                self._offset_loans(began)
                ledger.switch(step.parent, step.places)
                step.is_executing = False

    async def wait_for_large_records(self) -> None:
        """This step's record would repeat those of others that are still on their way to the journal."""
        deadline = time.monotonic() + _RECORD_WAIT_SECONDS
        while self._would_repeat_much() and time.monotonic() < deadline:
            await asyncio.sleep(_POLL_SECONDS)

    def _would_repeat_much(self) -> bool:
        with self._ledger.lock:
            large = [each for each in self._ledger.steps.values() if each.record_bytes > _REPEATED_BYTES_MAX]
            edits = (edit for each in large for edit in each.recorded if each.parent not in edit.delivered_below)
            return any(edit.container in self._author.places for edit in edits)

    def record(self, room: Callable[[], int]) -> dict[str, str]:
        """The field of the `end` frame, which must be sent next. `room` says how many bytes that has left."""
        step = self._author
        with self._ledger.lock:
            edits = edits_to_record(step)
            writer = Writer(self._ledger, step, edits)
            record, step.has_ended = writer.record(), True
            text = json.dumps(record, separators=(",", ":")) if record else ""
            if text and len(text) + text.count('"') + text.count("\\") > room():
                text, edits, writer.left_out = "", [], {"anything, since that exceeds 16 MiB with its result"}
            step.recorded, step.record_bytes = edits, len(text)
        if writer.left_out:
            parts = ", ".join(sorted(writer.left_out)[:5])
            self._shared.warn(
                step.key, f"of what step {step.key} put into its arguments, a replay will not have {parts}"
            )
        return {"changes": text} if text else {}

    def replay(self, text: str) -> None:
        """Raises `InvalidOutput` if the record does not fit today's classes."""
        ledger, step = self._ledger, self._author
        with ledger.lock:
            ledger.expand_tables()
            ledger.look(step.places)
            try:
                replayer = Replayer(ledger, step, json.loads(text), self._shared.applied)
                is_complete = replayer.apply(skipping=self._shared.changed.get(step.key, {}))
            except (LookupError, TypeError, ValueError, AttributeError) as error:
                hint = "keep the classes of its arguments until its open runs have ended"
                raise InvalidOutput(f"the changes of step {step.key} cannot be repeated: {error}", hint=hint) from None
            loans = [*self._shared.loans, *replayer.loans]
            self._shared.loans = [each for each in loans if each.steps != [step.key]]
            step.recorded = ledger.look(step.places, step)
        if not is_complete:
            self._shared.warn(
                step.key, f"step {step.key} changed data that the replay lacks, or shares with other runs"
            )

    def must_wait_for_threads(self, text: str) -> bool:
        """Whether one of the caller's threads may be about to make an edit that this record has too."""
        earliest = time.monotonic() - _THREAD_WAIT_SECONDS
        return any(each > earliest for each in list(self.released.values())) and '"doubtful":true' in text

    async def wait_for_threads(self, text: str) -> None:
        deadline = time.monotonic() + _THREAD_WAIT_SECONDS
        while self.must_wait_for_threads(text) and time.monotonic() < deadline:
            await asyncio.sleep(_POLL_SECONDS)

    def _offset_loans(self, began: int) -> None:
        """For those that could not be taken back, since they have several suspects or came after the step's start."""
        step = self._author
        if not (loans := [each for each in self._shared.loans if step.key in each.steps]):
            return
        self._ledger.switch(step, step.places)
        for edit in [edit for container in step.places for edit in container.edits]:
            if edit.number > began and step in edit.steps(step.parent):
                edit.unmatched = edit.unmatched or dataclasses.replace(edit, slots=dict(edit.slots))
                for loan in loans:
                    if loan.target is edit.container.value:
                        loan.offset(step.key, edit.unmatched, self._ledger.package)
