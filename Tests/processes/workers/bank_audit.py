"""What must be true of the bank when its transfers have ended.

An account's `seen` has an entry LETTER:TRANSFER for each thing that it did: d for a debit, s for sending the credit,
c for a credit, r for a refund, and k for hearing that its run has paid. m:VERSION stands for a migration.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple

OPENING = 1000
Kind = Literal["call", "send", "timer", "run", "order"]
Entry = tuple[str, str]
"""An account's path, and an entry of its `seen`."""


@dataclass
class Transfer:
    id: str
    kind: Kind
    """A call or a send of `pay`, a `pay` with a timer, a run that calls both accounts, or a turn that starts a run."""
    source: str
    target: str
    amount: int
    client: int = 0
    delay_ms: int = 0
    agent: str = ""
    requests: int = 1
    """A client also repeats a request whose answer it has lost."""
    answers: list[tuple[int, Any]] = field(default_factory=list)
    run: Any = None

    @property
    def ending(self) -> str:
        return self.id.partition("-")[2]

    def expected_entries(self) -> list[Entry]:
        if self.ending == "overdraft":
            return []
        own = {"run": "d", "order": "d"}.get(self.kind, "ds")
        entries = [(self.source, f"{letter}:{self.id}") for letter in own]
        if self.ending in ("refuse", "poison"):
            return [*entries, (self.source, f"c:{self.id}-back" if self.kind == "run" else f"r:{self.id}")]
        return [*entries, (self.target, f"c:{self.id}"), *[(self.source, f"k:{self.id}")] * (self.kind == "order")]

    def expected_letters(self) -> list[str]:
        """The paths of its dead letters. An error that a client or a run gets leaves none."""
        if self.ending == "poison" and self.kind in ("call", "send", "timer"):
            return [self.target]
        return [self.source] if (self.ending, self.kind) == ("overdraft", "send") else []

    def expected_status(self) -> int:
        return 202 if self.kind in ("send", "run") else 422 if self.ending == "overdraft" else 200

    def expected_output(self) -> str:
        """The Python and TypeScript SDKs raise the node's `handler_failed` as `handler_error`."""
        return {"overdraft": "no_funds", "refuse": "closed", "poison": "handler_error"}.get(self.ending, "paid")


class Finding(NamedTuple):
    kind: str
    subject: str
    text: str

    @property
    def may_pass(self) -> bool:
        """A transfer that is still on its way looks the same."""
        return self.kind in ("lost", "stuck", "dead letter", "money")


@dataclass
class Audit:
    transfers: list[Transfer]
    """Those of one client are in the order of their acknowledgements."""
    states: dict[str, Any]
    waiting: dict[str, list[Any]]
    """The messages and timers of each account."""
    letters: list[Any]
    """The dead letters, each with the id of its `transfer`."""
    migrations: list[str]
    """The entries that each account must have."""

    def findings(self) -> list[Finding]:
        return [*self.effects(), *self.answers(), *self.dead_letters(), *self.order(), *self.accounts()]

    def entries(self) -> dict[str, list[Entry]]:
        found = defaultdict(list)
        for path, state in self.states.items():
            for entry in state["seen"]:
                if not entry.startswith("m:") and entry not in ("c:open", "c:close"):
                    found[entry[2:].removesuffix("-back")].append((path, entry))
        return found

    def effects(self) -> Iterator[Finding]:
        entries = self.entries()
        for transfer in self.transfers:
            expected, found = Counter(transfer.expected_entries()), Counter(entries.pop(transfer.id, []))
            if missing := expected - found:
                yield Finding("lost", transfer.id, f"it lacks {list(missing)}")
            if extra := found - expected:
                kind = "repeated" if extra.keys() <= expected.keys() else "unexpected"
                yield Finding(kind, transfer.id, f"it also has {list(extra.elements())}")
        for name, found in entries.items():
            yield Finding("unexpected", name, f"no client has asked for {found}")

    def answers(self) -> Iterator[Finding]:
        for transfer in self.transfers:
            first = transfer.answers[0]
            if first[0] != transfer.expected_status() or any(each != first for each in transfer.answers):
                yield Finding("answer", transfer.id, f"each answer must be the same {transfer.expected_status()}")
            elif transfer.kind == "run" and not transfer.run["ended"]:
                yield Finding("stuck", transfer.id, "its run has not ended")
            elif transfer.kind == "run" and transfer.run["output"] != transfer.expected_output():
                yield Finding("answer", transfer.id, f"its run must return '{transfer.expected_output()}'")

    def dead_letters(self) -> Iterator[Finding]:
        expected = Counter((each.id, path) for each in self.transfers for path in each.expected_letters())
        found = Counter((each["transfer"], each["path"]) for each in self.letters)
        for name, path in (expected - found) + (found - expected):
            yield Finding("dead letter", name, f"{path} has {found[name, path]}, not {expected[name, path]}")

    def order(self) -> Iterator[Finding]:
        for source, sender in self.states.items():
            sent = [entry[2:] for entry in sender["seen"] if entry.startswith("s:")]
            for target, receiver in self.states.items():
                credited = [entry[2:] for entry in receiver["seen"] if entry.startswith("c:")]
                yield from compare_order(sent, credited, f"{source} has sent", f"{target} has credited")
        clients = defaultdict(list)
        for transfer in self.transfers:
            if transfer.kind != "run":
                clients[transfer.client, transfer.source].append(transfer.id)
        for (_, source), asked in clients.items():
            debited = [entry[2:] for entry in self.states[source]["seen"] if entry.startswith("d:")]
            yield from compare_order(asked, debited, "a client has sent", f"{source} has debited")

    def accounts(self) -> Iterator[Finding]:
        amounts = {each.id: each.amount for each in self.transfers}
        signs = {"d": -1, "c": 1, "r": 1}
        for path, state in self.states.items():
            seen = state["seen"]
            booked = sum(signs.get(each[0], 0) * amounts.get(each[2:].removesuffix("-back"), 0) for each in seen)
            if state["balance"] != OPENING + booked:
                yield Finding("balance", path, f"it is {state['balance']}, and the entries give {OPENING + booked}")
            if (migrations := [each for each in seen if each.startswith("m:")]) != self.migrations:
                yield Finding("migration", path, f"it has {migrations}, not {self.migrations}")
            if self.waiting[path]:
                yield Finding("stuck", path, f"it still has {self.waiting[path]}")
        if difference := sum(state["balance"] - OPENING for state in self.states.values()):
            yield Finding("money", "bank", f"the sum has changed by {difference:+}")

    def report(self) -> str:
        """Each finding, with the history of its transfer."""
        transfers, entries, lines = {each.id: each for each in self.transfers}, self.entries(), []
        for kind, subject, text in self.findings():
            lines.append(f"{kind}: {subject}: {text}")
            if subject in transfers:
                lines.append(f"    {transfers[subject]}")
                lines += (f"    {path} has {entry}" for path, entry in entries[subject])
                lines += (f"    dead letter {each}" for each in self.letters if each["transfer"] == subject)
        return "\n".join(lines)


def compare_order(first: list[str], second: list[str], one: str, other: str) -> Iterator[Finding]:
    """Compares the transfers that both lists have. The other checks report the rest, and repetitions."""
    common = set(first) & set(second)
    left, right = ([each for each in dict.fromkeys(names) if each in common] for names in (first, second))
    if left != right:
        overtaken = next(a for a, b in zip(left, right, strict=True) if a != b)
        yield Finding("reordered", overtaken, f"{one} {left}, and {other} {right}")
