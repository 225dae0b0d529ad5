"""Hands a function its outcomes one at a time, in the same order in every execution.

The journal orders the outcomes of steps. Events that arise in the worker go between them, and are sent in a `note`
before the next frame that may depend on them. A replay starts nothing new until it has handed out all of both.
"""

from __future__ import annotations

import asyncio
import bisect
import contextvars
import heapq
import itertools
from collections import defaultdict, deque
from collections.abc import Callable
from typing import NamedTuple, Protocol

from .._network._connection import Frame
from ._positions import CLEANUP, DECISION, FORMAT, OUTCOME, REQUEST, Need, Position, outer_keys, recorded_positions

Action = Callable[[], object]
Taker = Callable[[Position], Action | None]
"""Says what to do with a recorded event, or None if the function is not ready for it."""

CANCEL = "cancel"
OVERDUE = "overdue"
"""A timeout that may have fired without an event in the journal, so it also fires in a replay that cannot go on."""
LOOKUPS = ("peek", "history", "file", "patch")
"""Requests without a position. Their answers come before any further outcome."""
# Tasks may wake each other without end.
_TURNS_MAX = 1000
_NOTE_BYTES_MAX = 256 << 10


class Function(Protocol):
    """What `Order` uses of an execution."""

    loop: asyncio.AbstractEventLoop
    is_stopped: bool

    def answer(self, frame: Frame) -> None: ...
    def send_note(self, events: list[Frame]) -> None: ...
    def watch_replay(self) -> None: ...


class _Held(NamedTuple):
    kind: str
    key: str
    send: Action


class Order:
    def __init__(self, function: Function, recorded: Frame, events: list[Frame]) -> None:
        self._function = function
        self.is_stirring = False
        """One of the function's tasks or callbacks was scheduled."""
        self.quiet_turns = 0
        """For how many further turns of the loop the function must schedule nothing, to count as at rest."""
        self.asked: set[str] = set()
        self.unanswered: set[str] = set()
        """The recorded steps whose answers are on their way."""
        self.handed_out = 0
        self.skipped: list[str] = []
        """The prefixes of the recorded keys that the function need not ask for."""
        self.formats = [each for each in events if each["kind"] == FORMAT]
        self.cleanups = [each for each in events if each["kind"] == CLEANUP]
        positions = recorded_positions(recorded, [each for each in events if each["kind"] not in (FORMAT, CLEANUP)])
        self._recorded = len(positions)
        self._numbers = itertools.count(self._recorded)
        self.is_live = not positions
        """Everything recorded was handed out."""
        self.is_replaying = bool(positions or recorded["open"])
        """The function is where an earlier execution has been."""
        self._open = set(recorded["open"])
        keys = (key for each in positions for key in (each.key, *each.needs))
        self._enclosing = {outer for key in keys for outer in outer_keys(key) if not DECISION.search(outer)}
        self._expected = deque(each for each in positions if each.need is not Need.OPTIONAL)
        self._outcomes = {each.key: each for each in positions if each.kind == OUTCOME}
        self.events: defaultdict[tuple[str, str], deque[Position]] = defaultdict(deque)
        """Those that are recorded and not handed out yet, by kind and key."""
        for each in positions:
            if each.kind != OUTCOME:
                self.events[each.kind, each.key].append(each)
        self._takers: dict[tuple[str, str], Taker] = {}
        self._taken: list[Position] = []
        """The next event of each taker, in order."""
        self._awaited: set[str] = set()
        self._due: list[Position] = []
        """A heap of the outcomes that are awaited."""
        self._lookups: dict[str, Frame | None] = {}
        self._fresh: deque[tuple[str, str, Action]] = deque()
        self._begun: dict[str, Frame] = {}
        """The `execute` frames of steps that begin under a grant."""
        self._held: dict[_Held, None] = {}
        self._held_by_key: dict[str, list[_Held]] = {}
        self._latest = Position(-1, OUTCOME, "")
        self.unsent: list[Frame] = []
        """The events for the next note."""
        self._unsent_bytes = 0
        self._pauses = 0
        self._is_scheduled = False
        self._context = contextvars.Context()

    def has_recorded(self, key: str) -> bool:
        return key in self._outcomes and self._outcomes[key].number < self._recorded

    def encloses(self, key: str) -> bool:
        """Whether the journal has something inside this step."""
        return key in self._enclosing or any(each.startswith(f"{key}/") for each in self._open)

    def is_new(self, key: str) -> bool:
        return key not in self.asked and key not in self._open and key not in self._outcomes

    def holds(self, key: str) -> bool:
        return key in self._held_by_key

    def begin(self, execute: Frame) -> None:
        """Starts a granted step once the run's function is at rest and has seen the outcomes that have arrived.

        That takes one more turn of the loop, which writes the step's frame, and reads a `stop` that is waiting.
        """
        self._begun[execute["key"]] = execute
        self.wake()
        self.is_stirring = True

    def ask(self, kind: str, key: str, send: Action, *, at_once: bool = False) -> None:
        """Sends a request now, or once the replay is over."""
        if kind in LOOKUPS:
            self._lookups[key] = None
            if self.is_live:
                send()
            else:
                self._hold(_Held(kind, key, send))
        else:
            if kind == "end" and key in self._enclosing:
                self.skip(f"{key}/")
            if kind == "end" or at_once or self.has_recorded(key):
                send()
            elif key in self._enclosing:
                self.flush()
                send()
            else:
                self.is_replaying &= key in self._open or not self.is_live
                self._send(_Held(kind, key, send))
            if self.has_recorded(key):
                self.unanswered.add(key)
            self.asked.add(key)
            self._awaited.add(key)
            if key in self._outcomes:
                heapq.heappush(self._due, self._outcomes[key])
        self.wake()

    def bypass(self, key: str) -> None:
        """The request is sent at once, and its answer has no position."""
        if not self.is_live:
            self.unanswered.add(key)
        elif self.is_new(key) and self._open <= self.asked:
            self.is_replaying = False

    def drop(self, key: str) -> None:
        """The function no longer waits for an answer."""
        self._awaited.discard(key)
        self._lookups.pop(key, None)
        self._begun.pop(key, None)
        self.wake()

    def cancel(self, key: str, send: Action) -> None:
        if key not in self._open and key in self._held_by_key:
            for each in self._held_by_key.pop(key):
                self._held.pop(each, None)
        else:
            self._send(_Held(CANCEL, key, send))

    def receive(self, frame: Frame) -> None:
        kind, key = frame["type"], frame.get("key", "")
        self.unanswered.discard(key)
        if kind == "order":
            for each in frame["keys"]:
                self._listed(each)
        elif key in self._lookups:
            self._lookups[key] = frame
        elif kind == "execute" or key not in self.asked:
            self._awaited.discard(key)
            self._function.answer(frame)
        elif kind == "absent":  # A retry has copied the step, and executes it anew.
            self._outcomes.pop(key, None)
        else:
            self._listed(key).data = frame
        self.wake()

    def outcome_of(self, key: str) -> Frame | None:
        """An answer that has arrived, and was not handed out."""
        return self._outcomes[key].data if key in self._outcomes else None

    def take(self, kind: str, key: str, taker: Taker) -> bool:
        """Asks for the recorded events of this kind and key. False if there are none."""
        if has_any := bool(self.events.get((kind, key))):
            if (kind, key) not in self._takers:
                bisect.insort(self._taken, self.events[kind, key][0])
            self._takers[kind, key] = taker
            self.wake()
        return has_any

    def happen(self, kind: str, key: str, action: Action) -> None:
        """Calls the action once the function is at rest and may see something new. The action calls `record`."""
        self._fresh.append((kind, key, action))
        self.wake()

    def record(self, kind: str, key: str, needs: list[str], data: object = None) -> None:
        self.unsent.append(event := self._latest.followed_by(kind, key, needs, data))
        self._unsent_bytes += len(repr(event))
        if self._unsent_bytes > _NOTE_BYTES_MAX:
            self.flush()

    def flush(self) -> None:
        if self.unsent:
            events, self.unsent, self._unsent_bytes = self.unsent, [], 0
            self._function.send_note(events)

    def skip(self, prefix: str) -> None:
        self.skipped.append(prefix)
        self.give_up(lambda each: each.key.startswith(prefix))

    def give_up(self, matches: Callable[[Position], bool]) -> None:
        """No longer waits for these positions. If the function reaches one later, it comes next."""
        if self._expected:
            self._expected = deque(itertools.filterfalse(matches, self._expected))
            self.wake()

    def pause(self) -> None:
        """Hands out nothing until `resume`."""
        self._pauses += 1

    def resume(self) -> None:
        self._pauses -= 1
        self.wake()

    def finish(self) -> list[str]:
        """The function has ended. Sends its cancels, and returns the open steps that it has asked for in vain."""
        held, self._held, self._held_by_key, self.is_live = self._held, {}, {}, True
        canceled = {each.key for each in held if each.kind == CANCEL}
        for each in held:
            if each.key in canceled:
                self._send(each)
        return [each.key for each in held if each.key in self._open]

    def missing(self) -> Position | None:
        """The position that the replay cannot pass, since the function has not reached it."""
        first, ready = self._first_expected(), self._next()
        is_missing = first is not None and (ready is None or first.number < ready[0].number)
        return first if is_missing and not self._lookups else None

    def waiting(self) -> tuple[str | None, list[str]]:
        """What the missing position holds back: the next recorded key, and the new ones."""
        ready = self._next()
        new = [each.key for each in self._held if each.kind != CANCEL] + [key for _, key, _ in self._fresh]
        return ready[0].key if ready else None, new

    def wake(self) -> None:
        has_work = not self.is_live or self._due or self._fresh or self._lookups or self._takers or self._begun
        if has_work and not self._is_scheduled:
            self._check_soon(0)

    def _check_soon(self, turns: int, quiet: int = 0) -> None:
        self._is_scheduled, self.is_stirring = True, False
        self._function.loop.call_soon(self._check, turns, quiet, context=self._context)

    def _check(self, turns: int, quiet: int) -> None:
        """Callbacks run in order. So the function is at rest if it has scheduled none since this one."""
        self._is_scheduled = False
        if self._function.is_stopped:
            return
        if self._pauses:
            self._start_begun()
        elif self.is_stirring and turns < _TURNS_MAX:
            self._check_soon(turns + 1)
        elif quiet < self.quiet_turns and turns < _TURNS_MAX:
            self._check_soon(turns + 1, quiet + 1)
        elif self._hand_out():
            self.handed_out += 1
            self.wake()
        elif not self.is_live:
            self._function.watch_replay()
        else:
            self._start_begun()

    def _start_begun(self) -> None:
        begun, self._begun = self._begun, {}
        for key, frame in begun.items():
            self._awaited.discard(key)
            self._function.answer(frame)

    def _hand_out(self) -> bool:
        first, ready = self._first_expected(), self._next()
        if not self.is_live:
            self.is_live = first is None and (ready is None or ready[0].number >= self._recorded)
            self._release()
        for key, frame in self._lookups.items():
            if frame is not None:
                del self._lookups[key]
                self._function.answer(frame)
            return frame is not None
        if first is not None and (ready is None or first.number < ready[0].number):
            # The function may have canceled a step that it did not reach before, and needs to hear of that to go on.
            return not self.unanswered and self._hand_out_fresh(lambda kind, _: kind in (CANCEL, OVERDUE))
        if ready is None:
            return self._hand_out_fresh(lambda *_: True)
        position, action = ready
        if action is not None:
            self.events[position.kind, position.key].popleft()
            del self._taken[bisect.bisect_left(self._taken, position)]
            if later := self.events[position.kind, position.key]:
                bisect.insort(self._taken, later[0])
            else:
                del self._takers[position.kind, position.key]
            position.need, self._latest = Need.OPTIONAL, max(self._latest, position)
            action()
            return True
        # A child's chunks come before its end.
        if self._hand_out_fresh(lambda _, key: key == position.key):
            return True
        if position.data is None:
            return False
        heapq.heappop(self._due)
        self._awaited.discard(position.key)
        self._latest, self.is_replaying = max(self._latest, position), position.was_seen
        frame, position.data = position.data, None
        self._function.answer(frame)
        return True

    def _hand_out_fresh(self, matches: Callable[[str, str], bool]) -> bool:
        for each in self._fresh:
            if matches(*each[:2]):
                self._fresh.remove(each)
                self.is_replaying &= not self.is_live
                each[2]()
                return True
        return False

    def _first_expected(self) -> Position | None:
        while self._expected:
            first = self._expected[0]
            if first.need is not Need.OPTIONAL and not (first.kind in (OUTCOME, REQUEST) and first.key in self.asked):
                return first
            self._expected.popleft()
        return None

    def _next(self) -> tuple[Position, Action | None] | None:
        """The earliest position that the function waits for. An event comes with its action."""
        due = self._due
        while due and (due[0].key not in self._awaited or self._outcomes.get(due[0].key) is not due[0]):
            heapq.heappop(due)
        for event in self._taken:
            if due and due[0] < event:
                break
            if (action := self._takers[event.kind, event.key](event)) is not None:
                return event, action
        return (due[0], None) if due else None

    def _listed(self, key: str) -> Position:
        if key not in self._outcomes:
            self._outcomes[key] = Position(next(self._numbers), OUTCOME, key)
            if key in self._awaited:
                heapq.heappush(self._due, self._outcomes[key])
        return self._outcomes[key]

    def _send(self, frame: _Held) -> None:
        if self.is_live:
            self.flush()
            frame.send()
        else:
            self._hold(frame)

    def _hold(self, frame: _Held) -> None:
        self._held[frame] = None
        self._held_by_key.setdefault(frame.key, []).append(frame)

    def _release(self) -> None:
        if self.is_live or self._lookups:
            held, self._held, self._held_by_key = self._held, {}, {}
            for each in held:
                if each.kind in LOOKUPS:
                    each.send()
                else:
                    self._send(each)
