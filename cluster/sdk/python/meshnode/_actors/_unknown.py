"""Keeps the stored keys inside a state's fields that its type does not know, such as those of a newer version."""

from __future__ import annotations

from collections.abc import Container, Iterable
from dataclasses import dataclass, field
from typing import Any

from pydantic import BaseModel

from .._errors import InvalidOutput
from .._values._losses import fields_by_key
from .._values._parts import SCALARS, parts_of, with_json

_MISSES_MAX = 100
"""A list whose items have all been converted would take quadratic time."""


@dataclass(eq=False)
class _Loaded:
    """A part of the state as it was loaded."""

    value: Any
    unknown: dict[str, Any] = field(default_factory=dict)
    parts: dict[Any, _Loaded] = field(default_factory=dict)


class _MarkedFields(set[str]):
    """The set fields of a model. A copy of the model gets a copy of them, and so has the same origin."""

    origin = 0


class UnknownKeys:
    """Unknown keys belong to the object that was made of their JSON, and to its copies, wherever the turn moves them.

    A new object in its place may be the same thing rebuilt, or another thing, so that turn is refused.
    """

    def __init__(self, state: Any, known: dict[str, Any], stored: dict[str, Any], what: str) -> None:
        self._what = what
        self._loaded: dict[int, _Loaded] = {}
        self._present: set[int] = set()
        self.names: set[str] = set()
        """Those of all unknown keys."""
        self._fields = {
            key: self._load(part, known[key], stored.get(key))
            for key, part in with_json(state, known)
            if type(part) not in SCALARS
        }

    def restore(self, state: Any, data: dict[str, Any], names: Container[str]) -> None:
        """Adds the unknown keys of these names to the state's JSON data."""
        self._present = set()
        self._find_present(state)
        for key, part in with_json(state, data):
            self._restore(part, data[key], self._fields.get(key), names, f"/{key}")

    def _load(self, value: Any, known: Any, stored: Any) -> _Loaded:
        loaded = self._loaded[id(value)] = _Loaded(value)
        if isinstance(value, BaseModel):
            marked = _MarkedFields(value.model_fields_set)
            marked.origin = id(value)
            object.__setattr__(value, "__pydantic_fields_set__", marked)
        if type(stored) is not type(known) or stored == known or not isinstance(known, dict | list):
            return loaded
        if isinstance(known, dict):
            loaded.unknown = {key: each for key, each in stored.items() if key not in known}
            self.names.update(loaded.unknown)
        sources = paired(known, stored) if isinstance(known, list) else stored
        for key, part in with_json(value, known):
            if isinstance(known[key], dict | list):
                loaded.parts[key] = self._load(part, known[key], sources.get(key))
        return loaded

    def _find_present(self, value: Any) -> None:
        if type(value) not in SCALARS:
            self._present.add(origin_of(value))
            for part in (parts_of(value) or {}).values():
                self._find_present(part)

    def _restore(self, value: Any, data: Any, in_place: _Loaded | None, names: Container[str], pointer: str) -> None:
        if not isinstance(data, dict | list):
            return
        loaded, parts = self._loaded.get(origin_of(value)), dict(with_json(value, data))
        if loaded is None and in_place is not None and self._is_gone(in_place):
            self._refuse(_foreign_keys(loaded := in_place), pointer)
        elif loaded is not None and isinstance(data, dict):
            data.update({key: each for key, each in loaded.unknown.items() if key in names and key not in data})
        earlier = {} if loaded is None else loaded.parts
        if isinstance(data, list):
            self._check_items(earlier.values(), parts, pointer)
        for key, part in parts.items():
            self._restore(
                part, data[key], earlier.get(key) if isinstance(data, dict) else None, names, f"{pointer}/{key}"
            )

    def _check_items(self, earlier: Iterable[_Loaded], items: dict[int, Any], pointer: str) -> None:
        """An item's place is after the nearest item that has stayed."""
        lost: dict[int | None, set[str]] = {}
        place = None
        for each in earlier:
            if self._is_gone(each):
                lost.setdefault(place, set()).update(self._lost_keys(each))
            else:
                place = id(each.value)
        place = None
        for index, item in items.items():
            if origin_of(item) in self._loaded:
                place = origin_of(item)
            elif type(item) not in SCALARS:
                self._refuse(lost.get(place), f"{pointer}/{index}")

    def _lost_keys(self, loaded: _Loaded) -> set[str]:
        parts = filter(self._is_gone, loaded.parts.values())
        return _foreign_keys(loaded).union(*map(self._lost_keys, parts))

    def _refuse(self, keys: set[str] | None, pointer: str) -> None:
        if keys:
            problem = f"replaces the object at {pointer}, which has keys that this code does not know"
            fix = (
                "change it in place or with model_copy, or remove it in an earlier turn, or drop the keys in `migrate`"
            )
            raise InvalidOutput(f"{self._what} {problem}: {', '.join(sorted(keys))}", hint=fix)

    def _is_gone(self, loaded: _Loaded) -> bool:
        return id(loaded.value) not in self._present


def with_defaults(stored: Any, known: Any) -> Any:
    """Stored JSON data with the further keys of what the type has made of it."""
    if isinstance(stored, dict) and isinstance(known, dict):
        return stored | {
            key: with_defaults(stored[key], each) if key in stored else each for key, each in known.items()
        }
    if isinstance(stored, list) and isinstance(known, list):
        sources = paired(stored, known)
        return [with_defaults(each, sources.get(index)) for index, each in enumerate(stored)]
    return stored


def _foreign_keys(loaded: _Loaded) -> set[str]:
    """Its own unknown keys, without the former names of its fields."""
    keys, kind = set(loaded.unknown), loaded.value.__class__
    for name, declared in fields_by_key(kind).values():
        aliases = getattr(declared.validation_alias, "choices", [declared.validation_alias])
        keys -= {name, *(getattr(each, "path", [each])[0] for each in aliases)}
    return keys


def origin_of(value: Any) -> int:
    """The id of the loaded object that the value is, or is a copy of."""
    return getattr(getattr(value, "__pydantic_fields_set__", None), "origin", id(value))


def paired(items: list[Any], others: list[Any]) -> dict[int, Any]:
    """The counterpart of each item. A set or a validator may have reordered, removed or converted some."""
    left, is_whole = dict(enumerate(others)), len(items) == len(others)
    pairs = {index: left.pop(index) for index, each in enumerate(items) if is_whole and _agree(each, others[index])}
    converted: list[int] = []
    for index, item in enumerate(items):
        if index in pairs:
            continue
        is_sought = isinstance(item, dict | list) and len(converted) < _MISSES_MAX
        if is_sought and (at := next((at for at in left if _agree(item, left[at])), None)) is not None:
            pairs[index] = left.pop(at)
        else:
            converted.append(index)
    return pairs | dict(zip(converted, left.values(), strict=True)) if is_whole else pairs


def _agree(stored: Any, known: Any) -> bool:
    """Whether two values differ only by keys that one of them lacks."""
    if isinstance(stored, dict) and isinstance(known, dict):
        return all(_agree(stored[key], known[key]) for key in stored.keys() & known.keys())
    if isinstance(stored, list) and isinstance(known, list):
        return len(stored) == len(known) and all(map(_agree, stored, known))
    return bool(stored == known)
