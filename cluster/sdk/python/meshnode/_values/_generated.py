"""The fields of a value that a default factory has generated, such as an id or the current time."""

from __future__ import annotations

import copy
import enum
from datetime import timedelta
from decimal import Decimal
from typing import Any

from pydantic import BaseModel

from ._losses import fields_by_key
from ._parts import fingerprint, is_record, parts_of, with_json

_NEVER_GENERATED = (bool, type(None), enum.Enum, Decimal, timedelta)


def without_generated(value: Any, data: Any) -> Any:
    """The value's JSON without those fields, at any depth. It is `data` itself if there are none."""
    if fingerprint(value) is not None:
        return data
    pruned = copy.copy(data)
    for key, part in with_json(value, data):
        pruned[key] = without_generated(part, data[key])
    if is_record(value) and isinstance(data, dict):
        for key, (name, _) in fields_by_key(value.__class__).items():
            if _is_generated(value, name):
                pruned.pop(key, None)
    return data if pruned == data else pruned


def _is_generated(record: Any, name: str) -> bool:
    """A dataclass does not know which of its fields were set."""
    if isinstance(record, BaseModel):
        factory = None if name in record.model_fields_set else type(record).model_fields[name].default_factory
    else:
        declared = record.__dataclass_fields__[name]
        factory = getattr(declared.default, "default_factory", declared.default_factory)
    if not callable(factory) or factory in (str, int, float, bytes):
        return False
    code, value = getattr(factory, "__code__", None), getattr(record, name, None)
    is_constant = code is not None and not (code.co_names or code.co_freevars)
    return not is_constant and not isinstance(value, _NEVER_GENERATED) and parts_of(value) is None
