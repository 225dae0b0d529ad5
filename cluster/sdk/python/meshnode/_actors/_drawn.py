"""Finds a default, such as an id or the current time, that each read of stored data would draw anew."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from .._values import _json
from .._values._generated import without_generated
from ._model import StateModel


def drawn_default(model: StateModel, stored: Mapping[str, Any], known: Any) -> str | None:
    """The JSON pointer of the first one. `known` is the JSON data of what `model` has read from `stored`."""
    if not model.may_draw or known == stored:
        return None
    # A second read shows what depends on chance, and the declaration what may depend on a slow clock.
    again = model.load(stored)
    return _unsteady(known, without_generated(again, _json.decode(model.encode(again))), stored, "")


def _unsteady(known: Any, steady: Any, stored: Any, pointer: str) -> str | None:
    if known == steady:
        return None
    if not isinstance(known, dict | list):
        return pointer if stored is None else None
    others, given = _parts(steady), _parts(stored)
    found = (
        _unsteady(part, others.get(key), given.get(key), f"{pointer}/{key}") for key, part in _parts(known).items()
    )
    return next(filter(None, found), None)


def _parts(data: Any) -> dict[Any, Any]:
    return data if isinstance(data, dict) else dict(enumerate(data)) if isinstance(data, list) else {}
