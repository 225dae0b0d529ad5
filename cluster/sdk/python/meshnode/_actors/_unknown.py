"""Keeps the stored keys inside a state's fields that its type does not know, such as those of a newer version."""

from __future__ import annotations

from collections.abc import Container
from dataclasses import dataclass, field
from typing import Any

from pydantic import BaseModel

from .._errors import InvalidOutput
from .._values._parts import SCALARS, SETS, parts_of, with_json


@dataclass(eq=False)
class _Loaded:
    """A part of the state as it was loaded."""

    value: Any
    known: Any
    """Its JSON, as the type writes it."""
    unknown: dict[str, Any] = field(default_factory=dict)
    parts: dict[Any, _Loaded] = field(default_factory=dict)
    has_unknown: bool = False
    """In itself, or in any of its parts."""


class _MarkedFields(set[str]):
    """The set fields of a model. A copy of the model gets a copy of them, and so has the same origin."""

    origin = 0


class UnknownKeys:
    """Unknown keys belong to the object that was made of their JSON, wherever the turn moves it."""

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
        loaded = self._loaded[id(value)] = _Loaded(value, known)
        if isinstance(value, BaseModel):
            marked = _MarkedFields(value.model_fields_set)
            marked.origin = id(value)
            object.__setattr__(value, "__pydantic_fields_set__", marked)
        if type(stored) is not type(known) or stored == known:
            return loaded
        if isinstance(known, dict):
            loaded.unknown = {key: each for key, each in stored.items() if key not in known}
            self.names.update(loaded.unknown)
        for key, part in with_json(value, known):
            if isinstance(known[key], dict | list):
                loaded.parts[key] = self._load(part, known[key], _stored_part(value, known, stored, key))
        loaded.has_unknown = bool(loaded.unknown) or any(each.has_unknown for each in loaded.parts.values())
        return loaded

    def _find_present(self, value: Any) -> None:
        if type(value) not in SCALARS:
            self._present.add(_origin(value))
            for part in (parts_of(value) or {}).values():
                self._find_present(part)

    def _restore(self, value: Any, data: Any, in_place: _Loaded | None, names: Container[str], pointer: str) -> None:
        """A new object takes over from the one of its class that it has replaced."""
        if not isinstance(data, dict | list):
            return
        loaded = self._loaded.get(_origin(value))
        if loaded is None and in_place is not None and self._is_gone(in_place) and type(in_place.value) is type(value):
            loaded = in_place
        parts = dict(with_json(value, data))
        earlier = {} if loaded is None else loaded.parts
        if isinstance(data, list):
            earlier = self._match_items(list(earlier.values()), parts, data, pointer)
        for key, part in parts.items():
            self._restore(part, data[key], earlier.get(key), names, f"{pointer}/{key}")
        if loaded is not None and isinstance(data, dict):
            data.update({key: each for key, each in loaded.unknown.items() if key in names and key not in data})

    def _match_items(
        self, earlier: list[_Loaded], items: dict[int, Any], data: list[Any], pointer: str
    ) -> dict[int, _Loaded]:
        """The loaded items that new objects equal. Another new one in a lost item's place is ambiguous."""
        gone: dict[_Loaded, int | None] = {}
        """Each with the item before it that has stayed."""
        anchor = None
        for each in earlier:
            if not self._is_gone(each):
                anchor = id(each.value)
            elif each.has_unknown:
                gone[each] = anchor
        anchors: set[int | None] = set()
        matches, anchor = {}, None
        for index, item in items.items() if gone else ():
            if _origin(item) in self._loaded:
                anchor = _origin(item)
            elif equal := next((each for each in gone if each.known == data[index]), None):
                matches[index] = equal
                del gone[equal]
            else:
                anchors.add(anchor)
        if not anchors.isdisjoint(gone.values()):
            problem = f"replaces an item of {pointer} that has keys which this code does not know"
            fix = "change the item in place, or remove it in a turn of its own, or drop the keys in `migrate`"
            raise InvalidOutput(f"{self._what} {problem}: {', '.join(sorted(self.names))}", hint=fix)
        return matches

    def _is_gone(self, loaded: _Loaded) -> bool:
        return id(loaded.value) not in self._present


def with_defaults(stored: Any, known: Any) -> Any:
    """Stored JSON data with the further keys of what the type has made of it."""
    if isinstance(stored, dict) and isinstance(known, dict):
        return stored | {
            key: with_defaults(stored[key], each) if key in stored else each for key, each in known.items()
        }
    if isinstance(stored, list) and isinstance(known, list) and len(stored) == len(known):
        return list(map(with_defaults, stored, known))
    return stored


def _origin(value: Any) -> int:
    return getattr(getattr(value, "__pydantic_fields_set__", None), "origin", id(value))


def _stored_part(value: Any, known: Any, stored: Any, key: Any) -> Any:
    if isinstance(stored, dict):
        return stored.get(key)
    if len(stored) == len(known) and (not isinstance(value, SETS) or _agree(stored[key], known[key])):
        return stored[key]
    return next((each for each in stored if _agree(each, known[key])), None)


def _agree(stored: Any, known: Any) -> bool:
    """Whether two values differ only by keys that one of them lacks."""
    if isinstance(stored, dict) and isinstance(known, dict):
        return all(_agree(stored[key], known[key]) for key in stored.keys() & known.keys())
    return bool(stored == known)
