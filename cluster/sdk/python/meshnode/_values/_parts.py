"""The parts of a value, whatever its class, and their places in its JSON."""

from __future__ import annotations

import dataclasses
import functools
import marshal
from collections import deque
from collections.abc import Iterator
from typing import Any

from pydantic import BaseModel, RootModel
from pydantic_core import to_json

from ._losses import fields_by_key

SCALARS = frozenset({str, int, float, bool, type(None)})
SEQUENCES = (list, tuple, deque)
SETS = (set, frozenset)
_MARSHAL_WITHOUT_REFERENCES = 2


def fingerprint(value: Any) -> bytes | None:
    """Bytes that are equal only for equal data of the same built-in classes. None if a part has another class."""
    try:
        return marshal.dumps(value, _MARSHAL_WITHOUT_REFERENCES)
    except ValueError:
        return None


def plain_form(record: Any) -> bytes | None:
    """The fingerprint of a record that has only fields of built-in data, and so needs no closer look."""
    if isinstance(record, BaseModel) and (record.__pydantic_private__ or record.__pydantic_extra__ is not None):
        return None
    return fingerprint(attributes) if (attributes := getattr(record, "__dict__", None)) else None


@functools.lru_cache(maxsize=1024)
def field_names(kind: type) -> tuple[str, ...] | None:
    """Those of a model or a dataclass, which this package calls records. None for other classes."""
    if issubclass(kind, BaseModel):
        return tuple(kind.model_fields)
    return tuple(each.name for each in dataclasses.fields(kind)) if dataclasses.is_dataclass(kind) else None


def is_record(value: Any) -> bool:
    kind: type = type(value)
    return field_names(kind) is not None


def parts_of(value: Any) -> dict[Any, Any] | None:
    """A record's fields and a dict's values by name, and other items by position. None for a value without parts."""
    kind: type = type(value)
    if (names := field_names(kind)) is not None:
        return {name: getattr(value, name, None) for name in names} | (getattr(value, "__pydantic_extra__", None) or {})
    if isinstance(value, SEQUENCES):
        return dict(enumerate(value))
    if isinstance(value, dict):
        return {key if isinstance(key, str) else index: item for index, (key, item) in enumerate(value.items())}
    if isinstance(value, SETS):
        return dict(enumerate(sorted(value, key=_set_order)))
    return None


def with_json(value: Any, data: Any) -> Iterator[tuple[Any, Any]]:
    """The keys or indexes of a value's JSON, each with the part that it was made from."""
    if isinstance(value, RootModel):
        yield from with_json(value.root, data)
    elif isinstance(data, dict) and is_record(value):
        kind: type = type(value)
        yield from ((key, getattr(value, name, None)) for key, (name, _) in fields_by_key(kind).items() if key in data)
    elif isinstance(data, dict) and isinstance(value, dict) and len(data) == len(value):
        yield from ((key, value.get(key, item)) for key, item in zip(data, value.values(), strict=True))
    elif isinstance(data, list) and isinstance(value, SEQUENCES + SETS) and len(data) == len(value):
        yield from enumerate(value)


def identities(value: Any, found: set[int]) -> set[int]:
    """Adds the ids of the value and of all its parts that have parts themselves."""
    if id(value) in found:
        return found
    parts = value if type(value) in (list, dict) else parts_of(value)
    if parts is not None:
        found.add(id(value))
        for part in parts.values() if isinstance(parts, dict) else parts:
            if type(part) not in SCALARS:
                identities(part, found)
    return found


def _set_order(item: Any) -> bytes:
    """An order that is the same in every process."""
    try:
        return to_json(item, fallback=repr)
    except ValueError:
        return repr(item).encode()
