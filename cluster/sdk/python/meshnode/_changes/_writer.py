"""Makes the record of a step's changes, which is a stored format.

It has `objects`, a table of containers, and `edits`, which name their container by its index in `in`. A value is a
scalar, `[INDEX]`, `{"leaf": TYPED}`, `{"numpy": TYPE, "hex": BYTES}`, `{"moved": N}` for the Nth item that the same
edit removes, or `{}` if left out.
"""

from __future__ import annotations

import contextlib
import math
from collections import Counter, defaultdict, deque
from collections.abc import Iterable
from typing import Any

from .._values._shown import without_credentials
from .._values._typed import Packer, Unpackable, class_name
from ._buffers import arguments_of, is_buffer
from ._data import ABSENT, entries, has_fields, is_secret, mark
from ._edits import Author, Container, Edit, callers_edits, increase
from ._ledger import Ledger

# A retry may discard the step that has recorded an edit first. So each suspect repeats it, unless there are many.
_REPEATS_MAX = 3
# It may also discard steps on whose values this one has built. So each value names its latest writers.
_WRITERS_MAX = 16


def edits_to_record(step: Author) -> list[Edit]:
    """Its own, and those on which they may build. Any step that is not handed out yet may come later in the journal."""
    found = [(edit, edit.steps(step.parent)) for each in step.places for edit in each.edits]
    if not any(step in steps for _, steps in found):
        return []
    return [
        edit
        for edit, steps in sorted(found, key=lambda each: each[0].number)
        if steps and (step.parent not in edit.delivered_below or (step in steps and len(steps) <= _REPEATS_MAX))
    ]


class _LeafPacker(Packer):
    def part(self, name: object, value: Any) -> Any:
        if is_secret(name, value):
            raise Unpackable("it is a secret")
        return super().part(name, value)

    def pack(self, value: Any) -> Any:
        packed = super().pack(value)
        text = packed.get("value") if isinstance(packed, dict) else packed
        if isinstance(text, str) and "://" in text and without_credentials(text) != text:
            raise Unpackable("it has a password")
        return packed


class Writer:
    def __init__(self, ledger: Ledger, step: Author, edits: list[Edit]) -> None:
        self._ledger, self._step, self._edits = ledger, step, dict.fromkeys(edits)
        self._indexes: dict[Container, int] = {}
        self._queue: deque[Container] = deque()
        self.left_out: set[str] = set()
        """The data that a replay will lack."""
        self.clients: set[str] = set()
        """The classes of the objects that a replay leaves as they were."""

    def record(self) -> dict[str, Any] | None:
        grouped: defaultdict[Container, list[Edit]] = defaultdict(list)
        for edit in self._edits:
            grouped[edit.container].append(edit)
        written = []
        for container, edits in grouped.items():
            fields = (self._splices if isinstance(container.seen, list) else self._slots)(container, edits)
            if fields:
                written.append({"in": self._index(container), **fields})
        objects = []
        while self._queue:
            objects.append(self._object(self._queue.popleft()))
        return (
            {"objects": objects, "edits": written, "outcomes": len(self._step.outcomes_beside())} if written else None
        )

    def _origin(self, edit: Edit) -> dict[str, Any]:
        origin: dict[str, Any] = {"id": f"{self._ledger.name}.{edit.number}"}
        if (steps := edit.steps(self._step.parent)) != [self._step]:
            origin["by"] = [each.key for each in steps]
        if edit.is_doubtful(self._step.parent):
            origin["doubtful"] = True
        return origin

    def _splices(self, container: Container, edits: list[Edit]) -> dict[str, Any]:
        package, splices = self._ledger.package, []
        doubted: set[int] = set()
        for edit in edits:
            old = {id(item): index for index, item in enumerate(edit.removed)}
            new = [{"moved": old[id(each)]} if id(each) in old else self._value(None, each) for each in edit.inserted]
            removed = [mark(each, package) for each in edit.removed]
            splices.append({**self._origin(edit), "at": edit.index, "remove": removed, "insert": new})
            if any(watched := [self._ledger.containers.get(id(each)) for each in edit.removed]):
                splices[-1]["objects"] = [each and [self._index(each)] for each in watched]
            if "doubtful" in splices[-1]:
                splices[-1]["marks"] = [mark(each, package) for each in edit.inserted]
                doubted.update(removed, splices[-1]["marks"])
        fields: dict[str, Any] = {"splices": splices}
        if doubted:
            counts = Counter(mark(each, package) for each in container.seen)
            fields["counts"] = [[each, counts[each]] for each in doubted]
        return fields

    def _slots(self, container: Container, edits: list[Edit]) -> dict[str, Any]:
        seen, target = container.seen, container.value
        assert isinstance(seen, dict)
        origins: defaultdict[Any, list[dict[str, Any]]] = defaultdict(list)
        earlier: defaultdict[Any, list[dict[str, Any]]] = defaultdict(list)
        beside = [each for each in container.edits if each.number > self._step.since and each not in self._edits]
        for edit in edits + [each for each in beside[-_WRITERS_MAX:] if each.steps(self._step.parent)]:
            origin = self._origin(edit)
            for key, (old, new) in edit.slots.items():
                added = increase(old, new)
                write = origin | ({"add": added} if added is not None and abs(added) < math.inf else {})
                if "by" in origin:
                    write["mark"] = mark(new, self._ledger.package)
                (origins if edit in self._edits else earlier)[key].append(write)
        writes = Counter(key for edit in callers_edits(container, self._step) for key in edit.slots)
        positions = {key: index for index, key in enumerate(seen)}
        slots, left_out = [], set(self.left_out)
        if is_buffer(type(target)) and not self._is_restorable(target, [seen.get(key, b"") for key in origins]):
            return {}
        for key in sorted(origins, key=lambda each: positions.get(each, -1)):
            slot = {"key": self._leaf(key), "from": origins[key], "writes": writes[key]}
            if key in earlier:
                slot["after"] = earlier[key]
            if (value := seen.get(key, ABSENT)) is not ABSENT:
                slot |= {"value": self._value(key, value), "at": positions[key]}
            if {} not in (slot["key"], slot.get("value")):
                slots.append(slot)
            elif not isinstance(target, dict | set) and not has_fields(type(target)):
                # It has connected or logged in. With only its other attributes, it would not do so again.
                self.left_out = left_out
                self.clients.add(type(target).__name__)
                return {}
        fields: dict[str, Any] = {"slots": slots} if slots else {}
        if reorders := [self._origin(each) for each in edits if each.reorders]:
            fields["reorders"] = reorders
            fields["order"] = [self._leaf(key) for key in seen]
        return fields

    def _is_restorable(self, buffer: Any, blocks: Iterable[object]) -> bool:
        if not (is_restorable := all(isinstance(each, bytes) for each in blocks)):
            self._ledger.on_loss(
                self._step.key, f"changed an object of type {type(buffer).__name__} that cannot be recorded"
            )
        return is_restorable

    def _value(self, name: object, value: Any) -> Any:
        if is_secret(name, value):
            self.left_out.add(f"'{name}'")
            return {}
        if (container := self._ledger.containers.get(id(value))) is not None:
            is_new_buffer = container.birth in self._edits and is_buffer(type(value))
            is_lost = is_new_buffer and not self._is_restorable(value, (each for _, each in entries(container.first)))
            return {} if is_lost else [self._index(container)]
        if type(value).__module__ == "numpy" and getattr(value, "shape", None) == () and value.dtype.kind in "biufcmM":
            return {"numpy": value.dtype.str, "hex": value.tobytes().hex()}
        return self._leaf(value, is_client=has_fields(type(value)))

    def _leaf(self, value: Any, is_client: bool = False) -> Any:
        if not is_client:
            with contextlib.suppress(Unpackable, RecursionError):
                packed = _LeafPacker().pack(value)
                return {"leaf": packed} if isinstance(packed, dict | list) else packed
        self.left_out.add(f"a {type(value).__name__}")
        return {}

    def _index(self, container: Container) -> int:
        if container not in self._indexes:
            self._indexes[container] = len(self._indexes)
            self._queue.append(container)
        return self._indexes[container]

    def _object(self, container: Container) -> dict[str, Any]:
        """A replay looks for the label first. Without that it builds the content, or follows the path."""
        ledger, value = self._ledger, container.value
        is_new = container.birth in self._edits
        if is_new and id(value) not in ledger.labels:
            ledger.label(value, f"{ledger.name}.{ledger.tick()}")
        entry: dict[str, Any] = {"label": ledger.labels[id(value)]} if id(value) in ledger.labels else {}
        if not is_new:
            steps = [each for each in (self._step, *container.watchers) if container in each.places]
            step = min(steps, key=lambda each: (each.has_ended, each.places[container].is_late))
            place = step.places[container]
            entry |= {"parent": place.parent and self._index(place.parent), "key": self._leaf(place.key)}
            return (
                entry | ({} if step is self._step else {"step": step.key}) | ({"late": True} if place.is_late else {})
            )
        entry["class"] = class_name(type(value))
        if is_buffer(type(value)):
            entry["arguments"] = Packer().pack(arguments_of(value))
        if isinstance(value, deque):
            entry["maxlen"] = value.maxlen
        if isinstance(value, defaultdict) and isinstance(value.default_factory, type):
            entry["factory"] = class_name(value.default_factory)
        elif isinstance(value, defaultdict):
            self.left_out.add("the factory of a defaultdict")
        if isinstance(first := container.first, dict):
            return entry | {"entries": [[self._leaf(key), self._value(key, item)] for key, item in first.items()]}
        names = dict(enumerate(getattr(value, "_fields", ())))
        if (
            type(value) is tuple
            and len(value) == 2
            and isinstance(value[0], str | bytes)
            and len(value[0].split()) == 1
        ):
            names[1] = value[0]  # It may be a header.
        return entry | {"items": [self._value(names.get(index), item) for index, item in entries(first)]}
