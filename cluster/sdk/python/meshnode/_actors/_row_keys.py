"""The keys of a table's rows, and their order."""

from __future__ import annotations

import typing
from collections.abc import Mapping, Sequence
from typing import Any

from ._calls import naming_actor
from ._limits import check_row_key

Parts = tuple[int | str, ...]
_NAMES = {int: "integer", str: "string"}
_PARTS_MAX = 16


class KeyType:
    """`int`, `str`, or a tuple of those."""

    def __init__(self, annotation: Any) -> None:
        self.is_tuple = typing.get_origin(annotation) is tuple
        given = typing.get_args(annotation) if self.is_tuple else (annotation,)
        self._kinds = [_without_new_type(each) for each in given]
        if not all(each in (int, str) for each in self._kinds) or (self.is_tuple and not 2 <= len(given) <= _PARTS_MAX):
            kinds = f"int, str, or a tuple of 2 to {_PARTS_MAX} of those, such as tuple[str, int]"
            raise TypeError(f"the key of a Table is {kinds}, and not {annotation!r}")

    @property
    def contract(self) -> str | list[str]:
        names = [_NAMES[each] for each in self._kinds]
        return names if self.is_tuple else names[0]

    def parts(self, key: Any, what: str, *, may_be_partial: bool = False) -> Parts:
        """A partial key has only the leading parts of a tuple."""
        parts = (key,) if [type(key)] == self._kinds else self._converted(key, what, may_be_partial)
        with naming_actor():
            check_row_key(parts, what)
        return parts

    def _converted(self, key: Any, what: str, may_be_partial: bool) -> Parts:
        given = key if isinstance(key, tuple) and self.is_tuple else (key,)
        fits = len(given) == len(self._kinds) or (may_be_partial and 0 < len(given) < len(self._kinds))
        pairs = list(zip(given, self._kinds, strict=False))
        if not fits or not all(isinstance(part, kind) and type(part) is not bool for part, kind in pairs):
            names = ", ".join(each.__name__ for each in self._kinds)
            raise TypeError(f"{what} has the type {f'tuple[{names}]' if self.is_tuple else names}, unlike {key!r:.80}")
        # The member of an enum stands for its value.
        return tuple(str.__str__(part) if kind is str else int(part) for part, kind in pairs)

    def read_all(self, stored: Sequence[Any], table: str) -> Sequence[Any]:
        """Keys in JSON as the code gets them. Earlier code may have given the table another type of key."""
        if [*set(map(type, stored))] == self._kinds and not self.is_tuple:
            return stored
        return [self._read(each, table) for each in stored]

    def _read(self, stored: Any, table: str) -> Any:
        parts = key_parts(stored)
        if list(map(type, parts)) != self._kinds:
            raise ValueError(
                f"{table} has the stored key {stored!r:.80} of another type; give the new Table a new name"
            )
        return parts if self.is_tuple else stored


def _without_new_type(annotation: Any) -> Any:
    return _without_new_type(annotation.__supertype__) if isinstance(annotation, typing.NewType) else annotation


def key_json(parts: Parts) -> Any:
    return parts[0] if len(parts) == 1 else list(parts)


def key_parts(key: Any) -> Parts:
    """Those of a key in JSON."""
    return tuple(key) if isinstance(key, list) else (key,)


def row_name(table: str, row: Mapping[str, Any]) -> str:
    key = row["key"]
    return f"the row {tuple(key) if isinstance(key, list) else key!r:.80} of {table}"
