"""Edits of unfinished steps that a replay has got with the record of another step.

If such a step is executed again, its earlier edits are taken back. That is an edit like any other, and is recorded too.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from ._data import get, is_same, mark, put, splice
from ._edits import Edit, increase


@dataclass
class Loan:
    steps: list[str]
    """One of them has made the edit, or each a part."""
    target: Any

    def take_back(self) -> None:
        raise NotImplementedError

    def offset(self, step: str, repeat: Edit, package: str) -> None:
        """Takes back as much as a step has now done again."""


@dataclass
class SpliceLoan(Loan):
    index: int
    removed: list[Any]
    inserted: list[Any]

    def take_back(self) -> None:
        for item in self.inserted:
            self._remove(item)
        splice(self.target, self.index, 0, self.removed)

    def offset(self, step: str, repeat: Edit, package: str) -> None:
        marks = [mark(each, package) for each in self.inserted]
        for item in list(repeat.inserted):
            if (repeated := mark(item, package)) in marks:
                self._remove(self.inserted.pop(marks.index(repeated)))
                marks.remove(repeated)
                repeat.inserted = _without(repeat.inserted, item)

    def _remove(self, item: Any) -> None:
        if found := [index for index, each in enumerate(self.target) if each is item]:
            splice(self.target, min(found, key=lambda index: abs(index - self.index)), 1, [])


@dataclass
class NumberLoan(Loan):
    key: Any
    added: Any

    def take_back(self) -> None:
        self._subtract(self.added)

    def offset(self, step: str, repeat: Edit, package: str) -> None:
        added = increase(*repeat.slots.get(self.key, (None, None)))
        # Only if each suspect has added as much. An increase is better repeated with its step than lost.
        if step in self.steps and added and added * len(self.steps) == self.added:
            self._subtract(added)
            self.steps = ["" if each == step else each for each in self.steps]
            del repeat.slots[self.key]

    def _subtract(self, amount: Any) -> None:
        if type(current := get(self.target, self.key)) in (int, float):
            put(self.target, self.key, current - amount)


@dataclass
class SlotLoan(Loan):
    key: Any
    old: Any
    new: Any
    content: Any
    """What a new container held at first."""
    read: Any

    def take_back(self) -> None:
        if get(self.target, self.key) is not self.new:
            return
        if self.read is None or is_same(self.content, self.read(self.new)):
            put(self.target, self.key, self.old)


def take_back(key: str, loans: list[Loan]) -> list[Loan]:
    """Undoes what only this step can have done, and returns the other loans."""
    for loan in reversed(loans):
        if loan.steps == [key]:
            loan.take_back()
    return [each for each in loans if each.steps != [key]]


def _without(items: list[Any], item: Any) -> list[Any]:
    index = next(index for index, each in enumerate(items) if each is item)
    return items[:index] + items[index + 1 :]
