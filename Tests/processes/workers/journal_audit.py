"""What must be true of a journal's history. A journal is an actor whose state is the list of its writes.

Each answer has a view of the state. The stored list gives the order of the writes, so the history is linearizable if
each view is a prefix of that list, and no operation is ordered before one that had ended when it began.
"""

import math
import zlib
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple

from bank_audit import Finding

Kind = Literal["call", "send", "read"]
# No answer came, or the node asks for another attempt.
UNDECIDED = (0, 429, 503, 504)


class View(NamedTuple):
    length: int
    checksum: int
    migrations: int


class Attempt(NamedTuple):
    node: str
    status: int
    text: str
    """Of an error."""
    accepted: str | None = None
    message_id: str | None = None
    view: View | None = None


@dataclass
class Operation:
    name: str
    """The entry that a write adds. Its ending tells the handler what else to do."""
    kind: Kind
    key: str | None = None
    deadline_ms: int | None = None
    """Of the first attempt. It is so short that it may pass at any point on the message's way."""
    is_repeated: bool = False
    """The client asks again after a final answer, as if it had lost that."""
    began: float = math.inf
    ended: float = math.inf
    """When the first final answer came."""
    attempts: list[Attempt] = field(default_factory=list)

    @property
    def is_refused(self) -> bool:
        return self.name.endswith("-refuse")

    @property
    def answers(self) -> list[Attempt]:
        """The final ones."""
        return [each for each in self.attempts if each.status not in UNDECIDED and not self.is_provoked(each)]

    def is_provoked(self, attempt: Attempt) -> bool:
        """A write's fault reaches its caller at the deadline. A read's does at once, also a frozen worker's timeout."""
        has_cause = self.name.endswith("-raise") or "longer than its timeout" in attempt.text
        return attempt.status == 502 and (self.deadline_ms is not None or (self.kind == "read" and has_cause))

    @property
    def view(self) -> View | None:
        return self.answers[0].view if self.answers else None

    @property
    def is_declined(self) -> bool:
        """`accepted: no` describes only one attempt, so it says nothing after another."""
        return [each.accepted for each in self.attempts] == ["no"]

    def expected_status(self) -> int:
        return 202 if self.kind == "send" else 422 if self.is_refused else 200


def checksum(entries: list[str]) -> int:
    return zlib.crc32(" ".join(entries).encode())


@dataclass
class JournalAudit:
    path: str
    operations: list[Operation]
    entries: list[str]
    migrations: int
    sightings: dict[str, list[str]]
    """The message ids with which handlers have seen each operation."""
    waiting: list[Any]
    """Its messages and timers."""

    def findings(self) -> list[Finding]:
        found = [*self.answers(), *self.effects(), *self.views(), *self.order(), *self.deliveries(), *self.timers()]
        return found + [Finding("stuck", self.path, f"it still has {self.waiting}")] * bool(self.waiting)

    def answers(self) -> Iterator[Finding]:
        for each in self.operations:
            # A refused call may run again, and then sees a later state.
            views = {answer.view for answer in each.answers if not each.is_refused}
            if len(views) > 1 or any(answer.status != each.expected_status() for answer in each.answers):
                yield Finding("answer", each.name, f"each final answer must be the same {each.expected_status()}")

    def effects(self) -> Iterator[Finding]:
        counts = Counter(entry for entry in self.entries if not entry.startswith("tick:"))
        for each in self.operations:
            count, is_write = counts.pop(each.name, 0), each.kind != "read" and not each.is_refused
            if count > is_write:
                yield Finding("repeated" if is_write else "unexpected", each.name, f"it has {count} entries")
            elif is_write and each.answers and not count:
                yield Finding("lost", each.name, "it was acknowledged, and has no entry")
        for name in counts:
            yield Finding("unexpected", name, "no client has asked for it")

    def views(self) -> Iterator[Finding]:
        for each in self.operations:
            if view := each.view:
                prefix = self.entries[: view.length]
                if (len(prefix), checksum(prefix)) != view[:2]:
                    yield Finding("uncommitted", each.name, "it has seen entries that are not stored")
                elif each.kind == "call" and not each.is_refused and prefix[-1:] != [each.name]:
                    yield Finding("answer", each.name, f"its view ends with {prefix[-1:]}")
                elif view.migrations > self.migrations and not each.is_refused:
                    yield Finding("uncommitted", each.name, "it has seen a migration that is not stored")
        if self.migrations > 1:
            yield Finding("migration", self.path, f"it has migrated {self.migrations} times")

    def order(self) -> Iterator[Finding]:
        places = {entry: index + 1 for index, entry in enumerate(self.entries)}

        def place(each: Operation) -> float | None:
            """A read or a refusal lies between the last write that it has seen and the next."""
            return places.get(each.name) or (each.view.length + 0.5 if each.view else None)

        def migrations(each: Operation) -> float | None:
            """The migration of a refused turn is discarded with it."""
            return each.view.migrations if each.view and not each.is_refused else None

        yield from self.inversions(place, "place")
        yield from self.inversions(migrations, "migrations")

    def inversions(self, rank: Callable[[Operation], float | None], what: str) -> Iterator[Finding]:
        ranked = [(value, each) for each in self.operations if (value := rank(each)) is not None]
        for value, each in ranked:
            earlier = (pair for pair in ranked if pair[1].ended < each.began and pair[0] > value)
            if pair := next(earlier, None):
                yield Finding(
                    "stale", each.name, f"it has {what} {value}, but began after {what} {pair[0]} of {pair[1]}"
                )

    def deliveries(self) -> Iterator[Finding]:
        for each in self.operations:
            seen = self.sightings.get(each.name, [])
            if each.is_declined and seen:
                yield Finding("declined", each.name, "a handler has seen it, and its caller got `accepted: no`")
            ids = {*seen, *(answer.message_id for answer in each.answers if answer.message_id)}
            if each.kind != "read" and len(ids) > 1:
                yield Finding("id", each.name, f"its handlers and its caller have seen the ids {sorted(ids)}")

    def timers(self) -> Iterator[Finding]:
        """NAME-arm sets a timer, which adds tick:NAME unless NAME-disarm cancels it first."""
        armed = set[str]()
        for entry in self.entries:
            if entry.endswith("-arm"):
                armed.add(entry.removesuffix("-arm"))
            elif entry.endswith("-disarm"):
                armed.discard(entry.removesuffix("-disarm"))
            elif entry.startswith("tick:"):
                if (name := entry.removeprefix("tick:")) not in armed:
                    yield Finding("tick", f"{name}-arm", "its timer has fired while it was not set")
                armed.discard(name)
        for name in armed:
            yield Finding("lost", f"{name}-arm", "its timer has not fired")

    def report(self) -> str:
        """Each finding, with the history of its operation."""
        operations, lines = {each.name: each for each in self.operations}, []
        for kind, subject, text in self.findings():
            lines.append(f"{kind}: {self.path} {subject}: {text}")
            if subject in operations:
                lines += [f"    {operations[subject]}", f"    handlers have seen {self.sightings.get(subject, [])}"]
        return "\n".join([*lines, f"{self.path} has {' '.join(self.entries)}"] if lines else [])
