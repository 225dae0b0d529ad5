"""What steps use of this package."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import json
import math
import sys
import time
from collections import ChainMap
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from .. import _patches
from .._errors import InvalidOutput
from .._threads import current_observer
from ._activity import has_native_threads
from ._edits import Author, Edit
from ._ledger import Ledger
from ._loans import Loan
from ._replayer import Replayer
from ._turns import let_turn_end, take_turns
from ._writer import Writer, edits_to_record

_THREAD_WAIT_SECONDS = 0.5
_POLL_SECONDS = 0.005
_REPEATED_BYTES_MAX = 64 << 10
_RECORD_WAIT_SECONDS = 10
_READERS_MAX = 256
_readers: dict[object, float] = {}
"""By handler, the threads that have taken turns while none of its steps has ever changed an argument."""


@dataclasses.dataclass
class _Shared:
    ledger: Ledger
    code: object
    warn: Callable[[str, str], None]
    is_stopped: Callable[[], bool]
    executing: list[Tracker] = dataclasses.field(default_factory=list)
    applied: dict[str, Any] = dataclasses.field(default_factory=dict)
    made: dict[str, Any] = dataclasses.field(default_factory=dict)
    """Like `applied`, for the edits of steps whose records a further try may get."""
    loans: list[Loan] = dataclasses.field(default_factory=list)
    changed: dict[str, dict[int, Any]] = dataclasses.field(default_factory=dict)
    """For a step that this execution may ask for again, the objects that have its changes already, by id."""


class Tracker:
    """Follows the handler or one step. It is the `Observer` of that code."""

    def __init__(self, shared: _Shared, author: Author, may_repeat: bool = False) -> None:
        self._shared, self._ledger, self._author, self._may_repeat = shared, shared.ledger, author, may_repeat
        self.released: dict[int, float] = {}
        self.conflict: str | None = None
        """Why the data may be wrong after this step was executed again."""
        self._doubts: list[Loan] = []
        self._taken_back: list[Edit] = []

    @classmethod
    def of_handler(
        cls,
        handler: Callable[..., Any],
        package: str,
        warn: Callable[[str, str], None],
        on_loss: Callable[[str, str], None],
        is_stopped: Callable[[], bool] = lambda: False,
    ) -> Tracker:
        """Any thread may call `on_loss` with a step's key, and what it did that no replay can repeat."""
        ledger = Ledger(handler, package, on_loss)
        return cls(_Shared(ledger, getattr(handler, "__code__", None), warn, is_stopped), ledger.handler)

    @property
    def is_watching(self) -> bool:
        return bool(self._ledger.steps)

    @property
    def is_stopped(self) -> bool:
        return self._shared.is_stopped()

    def enter(self) -> None:
        with self._ledger.lock:
            let_turn_end(self._ledger)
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
    def job(self) -> Iterator[None]:
        ledger, step, code = self._ledger, self._author, self._shared.code
        with ledger.lock:
            step.jobs += 1
            may_wait = not (sys.getprofile() or asyncio._get_running_loop()) and has_native_threads()
            has_rivals = len(ledger.steps) > 1 and any(len(each.watchers) > 1 for each in step.places)
        if takes_turns := may_wait and has_rivals and _readers.get(code, 0) < _READERS_MAX:
            _readers[code] = _readers.get(code, 0) + 1
            take_turns(ledger, step)
        try:
            yield
        finally:
            if takes_turns:
                _patches.set_profile(None)
            with ledger.lock:
                if step.has_ended:
                    ledger.look(step.places)
                step.jobs -= 1
                ledger.release(step)

    def step(self, key: str, data: Mapping[str, Any], *, may_repeat: bool = False) -> Tracker:
        """Watches the data until the result's `with` block ends, where the step's outcome is handed out."""
        with self._ledger.lock:
            return Tracker(self._shared, self._ledger.open(key, self._author, data), may_repeat)

    def __enter__(self) -> Tracker:
        return self

    def __exit__(self, *_: object) -> None:
        ledger, step = self._ledger, self._author
        with ledger.lock:
            if self._may_repeat and step.recorded:
                values = (each.container.value for each in step.recorded)
                self._shared.changed.setdefault(step.key, {}).update((id(each), each) for each in values)
            ledger.deliver(step)
            # A replayed thread may ask for its step later than it did at first.
            if not ledger.steps and (self._may_repeat or not self._shared.applied):
                ledger.labeled.clear()
                ledger.labels.clear()

    @property
    def is_unsettled(self) -> bool:
        with self._ledger.lock:
            return bool(self._author.places) and self._ledger.is_unsettled(self._author)

    def executing(self) -> contextlib.AbstractContextManager[None]:
        return _Executing(self)

    def _begin(self) -> int:
        with self._ledger.lock:
            let_turn_end(self._ledger)
            self._switch(self._author)
            self._author.is_executing = True
            self._shared.executing.append(self)
            self._take_back()
            return self._ledger.tick()

    def _end(self, began: int) -> None:
        with self._ledger.lock:
            let_turn_end(self._ledger)
            self._shared.executing.remove(self)
            self._reconcile(began)
            self._switch(self._author.parent)
            self._author.is_executing = False

    def _switch(self, author: Author | None) -> None:
        """While no data is watched, it does not matter whose code the loop's thread executes."""
        if self._author.places or self._ledger.steps or self._ledger.activity.author_here() is not None:
            self._ledger.switch(author, self._author.places)

    async def wait_for_large_records(self) -> None:
        """This step's record would repeat those of others that are still on their way to the journal."""
        deadline = time.monotonic() + _RECORD_WAIT_SECONDS
        while self._author.places and self._would_repeat_much() and time.monotonic() < deadline:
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
            if not (edits := step.places and edits_to_record(step)):
                step.has_ended, step.recorded, step.record_bytes = True, [], 0
                return {}
            _readers[self._shared.code] = -math.inf
            writer = Writer(self._ledger, step, edits)
            record, step.has_ended = writer.record(), True
            text = json.dumps(record, separators=(",", ":")) if record else ""
            if text and len(text) + text.count('"') + text.count("\\") > room():
                text, edits, writer.left_out = "", [], set()
                self._ledger.on_loss(step.key, "changed more in its arguments than fits into 16 MiB with its result")
            step.recorded, step.record_bytes = edits, len(text)
        if writer.left_out:
            parts = ", ".join(sorted(writer.left_out)[:5])
            self._ledger.on_loss(step.key, f"put into its arguments what cannot be recorded ({parts})")
        for name in sorted(writer.clients)[:5]:
            self._shared.warn(step.key, f"a replay will not have the attributes that step {step.key} gave a {name}")
        return {"changes": text} if text else {}

    def keep_edits(self) -> None:
        """Call it after `record`. A further try then does not repeat the edits on the objects that have them."""
        name = self._ledger.name
        self._shared.made.update((f"{name}.{each.number}", each.container.value) for each in self._author.recorded)

    def replay(self, text: str) -> None:
        """Raises `InvalidOutput` if the record does not fit today's classes."""
        ledger, step = self._ledger, self._author
        with ledger.lock:
            ledger.expand_tables()
            ledger.look(step.places)
            try:
                replayer = Replayer(ledger, step, json.loads(text), ChainMap(self._shared.applied, self._shared.made))
                is_complete = replayer.apply(skipping=self._shared.changed.get(step.key, {}))
            except (LookupError, TypeError, ValueError, AttributeError) as error:
                hint = (
                    "have the step return its changes, and keep the classes of its arguments until open runs have ended"
                )
                raise InvalidOutput(f"the changes of step {step.key} cannot be repeated: {error}", hint=hint) from None
            loans = [*self._shared.loans, *replayer.loans]
            self._shared.loans = [each for each in loans if each.origin["by"] != [step.key]]
            step.recorded = ledger.look(step.places, step)
            for each in self._shared.executing:
                each._take_back()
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

    def _take_back(self) -> None:
        """Undoes what only this step can have done in an earlier execution."""
        shared, ledger, step = self._shared, self._ledger, self._author
        if not shared.loans or not (own := [each for each in shared.loans if each.origin["by"] == [step.key]]):
            return
        shared.loans = [each for each in shared.loans if each.origin["by"] != [step.key]]
        self._doubts += [each for each in reversed(own) if not each.take_back(ledger.package)][::-1]
        self._taken_back += ledger.look(step.places, step)
        for loan in own:  # A step inside this one may have recorded the edit too.
            shared.applied.pop(loan.origin["id"], None)

    def _reconcile(self, began: int) -> None:
        ledger, step = self._ledger, self._author
        if not self._doubts and not self._shared.loans:
            return
        firsts = {(id(each.target), each.key): each for each in reversed(self._doubts)}
        if not (loans := [*firsts.values(), *(each for each in self._shared.loans if step.key in each.origin["by"])]):
            return
        ledger.switch(step, step.places)
        edits = [edit for each in step.places for edit in each.edits if edit.number > began]
        edits = [each for each in edits if step in each.steps(step.parent) and each not in self._taken_back]
        if wrong := [each for each in loans if not each.reconcile(step, edits, ledger.package)]:
            kind = type(wrong[0].target).__name__
            self.conflict = f"was executed again, and its earlier changes to a shared {kind} could not be taken back"
            ledger.on_loss(step.key, self.conflict)


class _Executing:
    """Surrounds a step's function."""

    def __init__(self, tracker: Tracker) -> None:
        self._tracker = tracker

    def __enter__(self) -> None:
        self._outer, self._began = current_observer.get(), self._tracker._begin()
        current_observer.set(self._tracker)

    def __exit__(self, *_: object) -> None:
        current_observer.set(self._outer)
        self._tracker._end(self._began)
