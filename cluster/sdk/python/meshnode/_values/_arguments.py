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


def digest(
    arguments: tuple[Any, ...], keywords: Mapping[str, Any], *, detailed: bool, rewrite: Callable[[str], str] = str
) -> str:
    """The digest of the plain data. With `detailed`, a dot and the digest of the other arguments may follow.

    Journals of earlier releases have only the first part, so it must never change.
    """
    others: dict[str, Any] = {}
    plain = _json.digest(arguments, keywords, others, rewrite)
    if not detailed or not others:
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


def _is_given(value: Any, default: Any, factory: Any) -> bool:
    if factory is None:
        return not _json.is_equal(value, default)
    # Any other factory may make an id or read the clock.
    return factory in (list, dict, set, tuple) and not _json.is_equal(value, factory())


_text = json.JSONEncoder(sort_keys=True, separators=(",", ":"), default=lambda _: "?").encode
