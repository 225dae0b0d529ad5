"""Tells whether code has written a private attribute, which here is any attribute of a record that is not a field.

JSON has none of them. One that the class sets by itself, such as a lock or a cache, is no loss.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from pydantic_core import PydanticUndefined

from . import _json
from ._parts import SCALARS, field_names, identities, parts_of
from ._typed import vars_of

_EMPTY: tuple[Any, ...] = (None, 0, "", [], {}, set(), ())


class LoadedAttributes:
    """The private attributes of a state when its turn began."""

    def __init__(self, state: Any) -> None:
        self._records = list(records_in(state))
        """Their ids must stay in use."""
        self._parts = identities(state, set())
        self._own = {
            (id(record), name): (type(record), name, self._snapshot(value, set()))
            for record in self._records
            for name, value in private_attributes(record).items()
        }
        self._all = set(self._own.values())

    def is_written(self, record: Any, name: str, value: Any) -> bool | None:
        """None for a record that the turn has made, unless it may be a copy of a loaded one."""
        now = type(record), name, self._snapshot(value, set())
        if own := self._own.get((id(record), name)):
            return now != own
        return False if now in self._all else None

    def _snapshot(self, value: Any, seen: set[int]) -> Any:
        """A part of the state counts only by its identity, since a change of it is stored."""
        if id(value) in self._parts or id(value) in seen:
            return id(value)
        if (parts := parts_of(value)) is None:
            return repr(value), repr(getattr(value, "__dict__", None))
        seen.add(id(value))
        keys = tuple(value) if isinstance(value, dict) else ()
        return keys, *(self._snapshot(part, seen) for part in parts.values())


loaded_attributes: ContextVar[LoadedAttributes | None] = ContextVar("meshnode_loaded_attributes", default=None)


def private_attributes(record: Any) -> dict[str, Any]:
    kind: type = type(record)
    names = getattr(record, "__dict__", {}).keys() - (field_names(kind) or ())
    others = {name: value for name, value in vars_of(record).items() if name in names} if names else {}
    return others | (getattr(record, "__pydantic_private__", None) or {})


def records_in(value: Any) -> Iterator[Any]:
    kind: type = type(value)
    if field_names(kind) is not None:
        yield value
    for part in (parts_of(value) or {}).values():
        if type(part) not in SCALARS:
            yield from records_in(part)


def looks_initial(record: Any, name: str, value: Any) -> bool:
    """Whether the attribute has its default, or else is empty, or comes from a factory such as a clock."""
    declared = getattr(record, "__private_attributes__", {}).get(name)
    if (default := getattr(declared, "default", PydanticUndefined)) is not PydanticUndefined:
        return _json.is_equal(value, default)
    is_drawn = getattr(declared, "default_factory", None) not in (None, *SCALARS) and parts_of(value) is None
    return is_drawn or any(_json.is_equal(value, each) for each in _EMPTY)
