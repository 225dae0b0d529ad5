"""The digest by which a replay notices that a step has other arguments."""

from __future__ import annotations

import dataclasses
import enum
import json
from collections.abc import Callable, Mapping
from datetime import date, time, timedelta
from decimal import Decimal
from hashlib import blake2b
from typing import Any
from uuid import UUID

from pydantic import BaseModel

from . import _json

_SCALARS = frozenset({str, int, float, bool, type(None)})
_EMPTY_FACTORIES = (list, dict, set, tuple)


class Call:
    """A step's arguments, with their digest."""

    def __init__(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> None:
        self.args, self.kwargs, self.values = args, kwargs, (*args, *kwargs.values())
        self._others: dict[str, Any] = {}
        self.digest = digest(args, kwargs, others=self._others)

    def covers(self, argument: Any) -> bool:
        """Whether the digest depends on all of this argument."""
        is_plain = all(argument is not each for each in self._others.values())
        return is_plain or ("." in self.digest and _is_covered(argument))


def digest(
    arguments: tuple[Any, ...],
    keywords: Mapping[str, Any],
    *,
    rewrite: Callable[[str], str] = str,
    others: dict[str, Any] | None = None,
) -> str:
    """The digest of the plain data. A dot and the digest of the other arguments may follow.

    A journal may have only the first part, so that must never change. `others` gets the other arguments.
    """
    others = {} if others is None else others
    plain = _json.digest(arguments, keywords, others, rewrite)
    if not others:
        return plain
    try:
        forms = {name: _stable(value) for name, value in others.items()}
    except Exception:  # It contains itself, or cannot be read.
        return plain
    if all(form is ... for form in forms.values()):
        return plain
    return f"{plain}.{_json.digest((_text(forms),), {}, rewrite=rewrite)}"


def _stable(value: Any) -> Any:
    """Data that is equal in every process, or `...` for a client, a secret or a path.

    Class names and fields that have their default are left out, so that a class can be renamed or gain a field.
    """
    if type(value) in _SCALARS:
        return value
    if isinstance(value, enum.Enum):
        return _stable(value.value)
    if isinstance(value, BaseModel):
        fields = type(value).model_fields
        return {
            name: _stable(item)
            for name, item in value
            if name not in fields or _is_given(item, fields[name].default, fields[name].default_factory)
        }
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        missing = dataclasses.MISSING
        return {
            field.name: _stable(item)
            for field in dataclasses.fields(value)
            for item in [getattr(value, field.name, None)]
            if _is_given(item, field.default, None if field.default_factory is missing else field.default_factory)
        }
    if isinstance(value, dict):
        return sorted(_text([_stable(key), _stable(item)]) for key, item in value.items())
    if isinstance(value, list | tuple):
        return [_stable(item) for item in value]
    if isinstance(value, set | frozenset):
        return sorted(_text(_stable(item)) for item in value)
    if isinstance(value, bytes | bytearray):
        return blake2b(value, digest_size=12).hexdigest()
    if isinstance(value, date | time):
        return value.isoformat()
    return str(value) if isinstance(value, timedelta | Decimal | UUID) else ...


def _is_covered(value: Any) -> bool:
    """Whether `_stable` leaves out nothing that varies."""
    if isinstance(value, dict | list | tuple | set | frozenset):
        return all(map(_is_covered, value.items() if isinstance(value, dict) else value))
    if isinstance(value, BaseModel):
        factories: list[Any] = [field.default_factory for field in type(value).model_fields.values()]
        items = [item for _, item in value]
    elif dataclasses.is_dataclass(value) and not isinstance(value, type):
        factories = [field.default_factory for field in dataclasses.fields(value)]
        items = [getattr(value, field.name, None) for field in dataclasses.fields(value)]
    else:
        return _stable(value) is not ...
    return all(each in (None, dataclasses.MISSING, *_EMPTY_FACTORIES) for each in factories) and _is_covered(items)


def _is_given(value: Any, default: Any, factory: Any) -> bool:
    if factory is None:
        return not _json.is_equal(value, default)
    # Any other factory may make an id or read the clock.
    return factory in _EMPTY_FACTORIES and not _json.is_equal(value, factory())


_text = json.JSONEncoder(sort_keys=True, separators=(",", ":"), default=lambda _: "?").encode
