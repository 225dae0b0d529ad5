"""Copies and compares long lists of flat dicts without a call in Python for each."""

from __future__ import annotations

import itertools
import operator
from typing import Any

from ._data import SCALARS, Content

Rows = list[dict[Any, Any]]
_ROWS_MIN = 64
_flat = itertools.chain.from_iterable


def copy_rows(content: Content) -> Rows | None:
    """None for any other content."""
    if len(content) < _ROWS_MIN or not isinstance(content, list) or set(map(type, content)) != {dict}:
        return None
    copies = list(map(dict.copy, content))
    return copies if SCALARS.issuperset(map(type, _flat(map(dict.values, copies)))) else None


def are_same_rows(old: Rows, new: Any) -> bool:
    try:
        return (
            list(map(len, old)) == list(map(len, new))
            and all(map(operator.is_, _flat(old), _flat(new)))
            and all(map(operator.is_, _flat(map(dict.values, old)), _flat(map(dict.values, new))))
        )
    except RuntimeError:  # Another thread is changing one.
        return False
