"""Finds the parts of a value that JSON would replace by something else, where no annotation reads it back."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import math
from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from pydantic import BaseModel, RootModel, Secret, SecretBytes, SecretStr
from pydantic.fields import FieldInfo

SECRET_FIX = "read the secret inside the step that uses it, or pass get_secret_value(), which the mesh then stores"
_MASK = "**********"
_PLAIN = frozenset({str, int, bool, type(None)})


class Loss(NamedTuple):
    pointer: str
    cause: str
    fix: str

    def below(self, name: object) -> Loss:
        return self._replace(pointer="/" + str(name).replace("~", "~0").replace("/", "~1") + self.pointer)


def find_loss(value: Any, stored: Any) -> Loss | None:
    """Compares a value, as pydantic dumps it in Python mode, with its decoded JSON.

    A serializer of the user's own that keeps the value is therefore no loss.
    """
    if isinstance(value, float):
        if stored is None and not math.isfinite(value):
            return Loss("", f"{value} would become null", "replace it with None or a string")
    elif isinstance(value, dict):
        if isinstance(stored, dict):
            return _find_in_dict(value, stored)
    elif isinstance(value, list | tuple | deque):
        if isinstance(stored, list):
            return _find_in_parts(zip(range(len(value)), value, stored, strict=False))
    elif isinstance(value, set | frozenset):
        if isinstance(stored, list):
            # Two dumps of a set may differ in order.
            marks = [mark for mark in (None, _MASK) if mark in stored]
            return _find_in_parts((stored.index(mark), item, mark) for mark in marks for item in value)
    elif isinstance(value, SecretStr | SecretBytes | Secret):
        secret = value.get_secret_value()
        if stored in (_MASK, str(value)) and stored != secret:
            return Loss("", f"a {type(value).__name__} would be masked", SECRET_FIX)
    return None


def find_dropped_field(value: Any, stored: Any) -> Loss | None:
    """Looks for a field that pydantic leaves out: an excluded one, or one that the annotated class does not have."""
    if isinstance(value, RootModel):
        return find_dropped_field(value.root, stored)
    if isinstance(value, list | tuple | deque | set | frozenset) and isinstance(stored, list):
        return _find_in_parts(zip(range(len(value)), value, stored, strict=False), find_dropped_field)
    if not isinstance(stored, dict):
        return None
    if isinstance(value, dict):
        return _find_in_parts(zip(stored, value.values(), stored.values(), strict=False), find_dropped_field)
    kind: type = type(value)
    for key, (name, field) in fields_by_key(kind).items():
        item = getattr(value, name, None)
        if key in stored:
            if type(item) not in _PLAIN and (loss := find_dropped_field(item, stored[key])):
                return loss.below(key)
        elif field.exclude:
            if not _is_default(item, field):
                fix = "remove exclude=True, or reset the field to its default"
                return Loss("", f"this excluded field of {kind.__name__} would be lost", fix).below(key)
        elif base := _stored_base(kind, key, stored):
            cause = f"this field of {kind.__name__} would be lost, since the annotation is {base.__name__}"
            return Loss("", cause, f"name {kind.__name__} in the annotation, alone or in a union").below(key)
    return None


@functools.lru_cache(maxsize=1024)
def fields_by_key(kind: type) -> dict[str, tuple[str, FieldInfo]]:
    """The names and declarations of the fields of a model or dataclass, by their keys in JSON."""
    if issubclass(kind, BaseModel):
        fields = kind.model_fields
    elif dataclasses.is_dataclass(kind):
        fields = getattr(kind, "__pydantic_fields__", None) or {
            each.name: each.default if isinstance(each.default, FieldInfo) else FieldInfo()
            for each in dataclasses.fields(kind)
        }
    else:
        fields = {}
    return {field.serialization_alias or name: (name, field) for name, field in fields.items()}


def _is_default(value: Any, field: FieldInfo) -> bool:
    with contextlib.suppress(Exception):
        return bool(value == field.get_default(call_default_factory=True))
    return False


def _stored_base(kind: type, missing: str, stored: dict[str, Any]) -> type | None:
    """The base class whose fields were stored. None if a serializer of the user's own has chosen the keys."""
    if getattr(getattr(kind, "__pydantic_decorators__", None), "model_serializers", None):
        return None
    if getattr(fields_by_key(kind)[missing][1], "exclude_if", None):
        return None
    for base in kind.__mro__[1:]:
        keys = {key for key, (_, field) in fields_by_key(base).items() if not field.exclude}
        if missing not in keys and keys <= stored.keys() and (keys or not stored):
            return base
    return None


def _find_in_dict(value: dict[Any, Any], stored: dict[str, Any]) -> Loss | None:
    if all(isinstance(key, str) for key in value):
        return _find_in_parts((key, item, stored[key]) for key, item in value.items() if key in stored)
    if len(stored) < len(value):
        return Loss("", "two keys would become the same string", "use strings as keys")
    return _find_in_parts(zip(stored, value.values(), stored.values(), strict=False))


def _find_in_parts(
    parts: Iterable[tuple[str | int, Any, Any]], find: Callable[[Any, Any], Loss | None] = find_loss
) -> Loss | None:
    for name, value, stored in parts:
        if type(value) not in _PLAIN and (loss := find(value, stored)):
            return loss.below(name)
    return None
