"""The clients of a shelf, and what must be true of their history."""

import itertools
import math
import random
import time
from collections.abc import Iterator
from dataclasses import dataclass

from bank_audit import Finding
from bank_clients import DEADLINE, Bank
from support import Node

ENDINGS = [""] * 5 + ["-read"] * 4 + ["-look"] * 3 + ["-raise", "-refuse", "-destroy"]


@dataclass
class Visit:
    name: str
    began: float
    ended: float = math.inf
    status: int = 0
    view: list[list[str]] | None = None
    """The entries of the state, and those of the table."""

    @property
    def adds(self) -> bool:
        return not self.name.endswith(("-look", "-refuse", "-destroy"))


class Shelf:
    def __init__(self, nodes: list[Node], path: str) -> None:
        self.client, self.path = Bank(nodes, []), path
        self.visits: list[Visit] = []
        self.numbers = itertools.count(1)

    def plan(self, chance: random.Random, count: int) -> list[str]:
        return [f"s{next(self.numbers)}{chance.choice(ENDINGS)}" for _ in range(count)]

    def submit(self, names: list[str], chance: random.Random) -> None:
        for name in names:
            self.visits.append(visit := Visit(name, time.monotonic()))
            method = "look" if name.endswith("-look") else "put"
            target, headers = f"/v1/call{self.path}?method={method}", {"Idempotency-Key": name, **DEADLINE}
            response = self.client.request("POST", target, {"entry": name}, headers, chance)
            visit.ended, visit.status = time.monotonic(), response.status
            visit.view = response.json if response.status == 200 else None

    def findings(self) -> Iterator[Finding]:
        writes = [each for each in self.visits if each.adds]
        ends = [each for each in self.visits if each.name.endswith("-destroy")]
        for visit in self.visits:
            # The timeout of a frozen worker fails a read at once.
            expected = {"refuse": [422], "look": [200, 502]}.get(visit.name.partition("-")[2], [200])
            if visit.status not in expected:
                yield Finding("answer", visit.name, f"it got {visit.status}")
            if not visit.view:
                continue
            state, rows = visit.view
            if state != rows or not set(rows) <= {each.name for each in writes}:
                yield Finding("rows", visit.name, f"the state has {state}, and the table {rows}")
            for write in writes:
                must_end = any(write.ended < end.began and end.ended < visit.began for end in ends)
                may_end = any(write.began < end.ended and end.began < visit.ended for end in ends)
                if must_end and write.name in rows:
                    yield Finding("revived", visit.name, f"it has seen {write.name} after a destroy")
                if write.ended < visit.began and not may_end and write.name not in rows:
                    yield Finding("lost", visit.name, f"it has not seen {write.name}")

    def report(self) -> str:
        self.submit([f"s{next(self.numbers)}-read"], random.Random(1))
        return "\n".join(f"{kind}: {self.path} {subject}: {text}" for kind, subject, text in self.findings())
