"""Finds the parts of a value that JSON would replace by something else."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Iterable
from typing import Any, NamedTuple

from pydantic import Secret, SecretBytes, SecretStr

_MASK = "**********"
_PLAIN = frozenset({str, int, bool, type(None)})


class Loss(NamedTuple):
    pointer: str
    cause: str
    fix: str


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
            fix = "read the secret inside the step that uses it, or pass get_secret_value(), which the mesh then stores"
            return Loss("", f"a {type(value).__name__} would be masked", fix)
    return None


def _find_in_dict(value: dict[Any, Any], stored: dict[str, Any]) -> Loss | None:
    if all(isinstance(key, str) for key in value):
        return _find_in_parts((key, item, stored[key]) for key, item in value.items() if key in stored)
    if len(stored) < len(value):
        return Loss("", "two keys would become the same string", "use strings as keys")
    return _find_in_parts(zip(stored, value.values(), stored.values(), strict=False))


def _find_in_parts(parts: Iterable[tuple[str | int, Any, Any]]) -> Loss | None:
    for name, value, stored in parts:
        if type(value) not in _PLAIN and (loss := find_loss(value, stored)):
            return loss._replace(pointer="/" + str(name).replace("~", "~0").replace("/", "~1") + loss.pointer)
    return None
