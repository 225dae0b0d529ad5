"""Repeats recorded edits in place, beside those that the replayed caller makes itself."""

from __future__ import annotations

import math
from collections import Counter, defaultdict, deque
from collections.abc import Collection, MutableMapping
from typing import Any

from ._buffers import is_buffer
from ._data import ABSENT, get, mark, put, splice
from ._edits import Author, Edit, callers_edits, increase
from ._ledger import Ledger
from ._loans import Loan, NumberLoan, SlotLoan, SpliceLoan
from ._objects import Objects

Fields = dict[str, Any]


class Replayer:
    def __init__(self, ledger: Ledger, step: Author, record: Fields, applied: MutableMapping[str, Any]) -> None:
        """`applied` has the targets of the edits that other records have brought, by the ids of these.

        It also has the keys of the steps that were replayed.
        """
        self._ledger, self._step, self._record, self._applied = ledger, step, record, applied
        self._objects = Objects(ledger, step, record["objects"])
        self._ids: dict[str, Any] = {step.key: None}
        self._ended = next(iter(step.outcomes_beside()[record["outcomes"] :]), math.inf)
        """The caller's edits after this came after the step's end in the first execution."""
        self.loans: list[Loan] = []

    def apply(self, skipping: Collection[int]) -> bool:
        """False if some of the data was not found. `skipping` has the ids of objects to leave alone."""
        is_complete = True
        for fields in self._record["edits"]:
            if (target := self._objects.value([fields["in"]])) is ABSENT:
                is_complete = False
            if target is ABSENT or id(target) in skipping:
                continue
            container = self._ledger.containers.get(id(target))
            own = callers_edits(container, self._step) if container else []
            if "splices" in fields:
                self._splices(target, fields, own)
            writes = Counter(key for edit in own for key in edit.slots)
            # A step that encloses recorded ones executes during the replay.
            edits = container.edits if container else ()
            redone = {
                key
                for each in edits
                if any(s.is_executing for s in each.steps(self._step.parent))
                for key in each.slots
            }
            for slot in fields.get("slots", ()):
                self._slot(target, slot, writes, redone, [each for each in own if each.number > self._ended])
            order = fields["order"] if self._fresh(target, fields.get("reorders", [])) else []
            for key in map(self._objects.value, order):
                if key in target:
                    target[key] = target.pop(key)
        self._applied.update(self._ids)
        return is_complete

    def _fresh(self, target: Any, origins: list[Fields]) -> list[Fields]:
        self._ids.update((each["id"], target) for each in origins)
        return [each for each in origins if self._applied.get(each["id"]) is not target]

    def _mark(self, value: Any) -> int:
        return mark(value, self._ledger.package)

    def _splices(self, target: Any, fields: Fields, own: list[Edit]) -> None:
        splices = self._fresh(target, fields["splices"])
        # How many items of each kind the doubtful edits must still add, or remove if negative.
        lacking: Counter[int] = Counter()
        # A thread may have made its edit before this step was called.
        only_adds = not any(each["remove"] for each in splices)
        if is_counted := "counts" in fields and bool(own or only_adds):
            lacking.update(dict(fields["counts"]))
            lacking.subtract(map(self._mark, target))
            for edit in (each for each in own if each.number > self._ended):
                lacking.update(map(self._mark, edit.inserted))
                lacking.subtract(map(self._mark, edit.removed))
            for each in (each for each in splices if "doubtful" not in each):
                lacking.update(each["remove"])
                lacking.subtract(self._inserted_mark(each, item) for item in each["insert"])
        for each in splices:
            self._splice(target, each, own, lacking if is_counted and "doubtful" in each else None)

    def _inserted_mark(self, fields: Fields, item: Any) -> int:
        return int(fields["remove"][item["moved"]]) if _is_moved(item) else self._mark(self._objects.item(item))

    def _splice(self, target: Any, fields: Fields, own: list[Edit], lacking: Counter[int] | None) -> None:
        index, marks = fields["at"], fields["remove"]
        removed = dict(enumerate(list(target)[index : index + len(marks)] if marks else ()))
        if not own:
            splice(target, index, len(removed), [])
        elif marks:  # The caller's edits have shifted the items.
            removed = self._remove(target, fields, lacking)
        inserted = []
        for number, item in enumerate(fields["insert"]):
            if _is_moved(item):
                values = [removed[item["moved"]]] if item["moved"] in removed else []
            elif lacking is None or _take(lacking, fields["marks"][number], 1):
                values = [self._objects.item(item)]
            else:
                twins = (each for edit in own for each in edit.inserted if self._mark(each) == fields["marks"][number])
                self._objects.adopt(item, next(twins, None))
                values = []
            inserted += values
            if own:
                splice(target, index + number, 0, values)
        if not own:
            splice(target, index, 0, inserted)
        if "by" in fields:
            self.loans.append(SpliceLoan(fields, target, index, list(removed.values()), inserted))

    def _remove(self, target: Any, fields: Fields, lacking: Counter[int] | None) -> dict[int, Any]:
        """Finds containers by their identity, since the step may have changed them too, and the rest by value."""
        moved = {item["moved"] for item in fields["insert"] if _is_moved(item)}
        items, objects = list(target), fields.get("objects")
        places: defaultdict[object, deque[int]] = defaultdict(deque)
        for index in sorted(range(len(items)), key=lambda each: (each < fields["at"], abs(each - fields["at"]))):
            places["id", id(items[index])].append(index)
            places[self._mark(items[index])].append(index)
        numbers: dict[int, int] = {}
        for number, wanted in enumerate(fields["remove"]):
            is_due = lacking is None or number in moved or _take(lacking, wanted, -1)
            known = self._objects.value(objects[number]) if objects and objects[number] else ABSENT
            if found := places["id", id(known)] if known is not ABSENT or not is_due else places[wanted]:
                numbers[found.popleft()] = number
        for index in sorted(numbers, reverse=True):
            del target[index]
        return {number: items[index] for index, number in numbers.items()}

    def _slot(self, target: Any, slot: Fields, writes: Counter[Any], redone: set[Any], later: list[Edit]) -> None:
        discarded = [each for each in slot.get("after", ()) if not all(key in self._applied for key in each["by"])]
        if not (origins := self._fresh(target, discarded + slot["from"])):
            return
        key = self._objects.value(slot["key"])
        old, new = get(target, key), self._objects.item(slot["value"]) if "value" in slot else ABSENT
        # The recorded value includes as many writes of the caller as had happened when the step ended.
        further, doubts = writes[key] - slot["writes"], sum("doubtful" in each for each in origins)
        is_count = all("add" in each for each in origins)
        since = [increase(*each.slots[key]) for each in later if key in each.slots]
        if is_count and doubts and type(new) in (int, float) and None not in since:
            new += sum(since)
        elif is_count and (further or key in redone) and type(old) in (int, float):
            new = old + sum(each["add"] for each in origins)
        elif is_buffer(type(target)) and (since or further > doubts):
            raise ValueError(f"its caller changed the same {type(target).__name__} meanwhile")
        elif since or further > doubts:
            return
        elif further > 0 and self._mark(old) == self._mark(new):
            return self._objects.adopt(slot.get("value"), old)
        put(target, key, new)
        if old is ABSENT and isinstance(target, dict) and slot.get("at", len(target)) < len(target) - 1:
            for other in list(target)[slot["at"] : -1]:
                target[other] = target.pop(other)
        lent = [each for each in origins if "by" in each]
        is_one_steps = len(lent) == len(origins) and all(each["by"] == lent[0]["by"] for each in lent)
        is_new_list = old is ABSENT and type(new) is list  # Others may add to it, as after `setdefault`.
        if is_one_steps and (old is ABSENT or not is_count):
            self.loans.append(
                SlotLoan(lent[0], target, key, old, self._mark(0 if is_count else [] if is_new_list else new))
            )
            if is_new_list:
                self.loans.append(SpliceLoan(lent[0], new, 0, [], list(new)))
        if is_count or not is_one_steps:
            self.loans += [(NumberLoan if is_count else Loan)(each, target, key) for each in lent]


def _is_moved(item: Any) -> bool:
    return isinstance(item, dict) and "moved" in item


def _take(lacking: Counter[int], kind: int, change: int) -> bool:
    if is_lacking := lacking[kind] * change > 0:
        lacking[kind] -= change
    return is_lacking
