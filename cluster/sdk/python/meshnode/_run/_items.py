"""Hashes the input that a step's digest lacks: what its function has captured, and arguments that are no plain data."""

from __future__ import annotations

import contextlib
import functools
import inspect
import zlib
from collections.abc import Callable
from typing import Any, NamedTuple

from .._changes._data import SCALARS, entries, is_printable, is_secret, reader_of
from .._network._connection import Frame
from .._values import _arguments, _json
from ._scope import Scope

_VALUES_MAX = 32
# These limits on one value keep a step cheap, also if it captures a large collection.
_ENTRIES_MAX = 1000
_DEPTH_MAX = 16
_CHARACTERS_PER_ENTRY = 256
_RUN_PACKAGES = ("meshnode._run", "meshnode._langgraph")


class _Mark(NamedTuple):
    checksum: int
    has_data: bool
    is_cut: bool


class Items:
    """Those of one execution. `rewrite` replaces the run's id in a text, since each retry has another id."""

    def __init__(self, rewrite: Callable[[str], str]) -> None:
        self._rewrite = rewrite
        self._first: dict[object, tuple[Any, Scope | None, _Mark]] = {}
        """Each variable's first value, its scope unless tasks share it, and its mark."""
        self._given: dict[int, Any] = {}
        """What `may_lack_changes` has seen, by id."""

    def may_lack_changes(self, function: Any, package: str) -> bool:
        """Whether the function captures data that an earlier step has captured too, such as a cache.

        No record has that step's changes to it, so a correct replay may have other content.
        """
        values = [function]
        with contextlib.suppress(Exception):  # A value cannot be read.
            for index, value in enumerate(values):
                values += bound_values(value) if index < _VALUES_MAX else ()
        data = {id(each): each for each in values if _is_data(each, package)}
        is_shared = not self._given.keys().isdisjoint(data)
        self._given |= data
        return is_shared

    def fields(self, scope: Scope, name: str, function: Any, call: _arguments.Call, has_digest: bool) -> Frame:
        """`item` and `hidden` of a `step` frame. Without `has_digest`, the frame's digest matches any arguments."""
        try:
            covered = {id(each) for each in call.values if has_digest and call.covers(each)}
            others = (each for each in call.values if id(each) not in covered)
            if all(map(_is_context, others)) and inspect.isroutine(function) and not bound_values(function):
                return {} if covered else {"hidden": True}
            return self._item(scope, name, functools.partial(function, *call.args, **call.kwargs), covered)
        except Exception:  # A value cannot be read.
            return {"item": "", "hidden": True}

    def _item(self, scope: Scope, name: str, call: functools.partial[Any], covered: set[int]) -> Frame:
        values, marks, code = bound_values(call), [], getattr(call.func, "__code__", None)
        for index, value in enumerate(values):
            values += bound_values(value) if index < _VALUES_MAX else ()
            marks.append(self._mark((code, index), value, scope))
        is_named = any(type(each) in (str, int) and str(each) and str(each) in name[1:] for each in values)
        item = _json.digest(([each.checksum for each in marks], getattr(call.func, "__qualname__", "")), {})
        is_cut = any(mark.is_cut and id(value) not in covered for value, mark in zip(values, marks, strict=True))
        is_hidden = is_cut or not (covered or any(each.has_data for each in marks))
        return {"item": "#" * is_named + item, **({"hidden": True} if is_hidden else {})}

    def _mark(self, variable: object, value: Any, scope: Scope) -> _Mark:
        first, owner, known = self._first.get(variable, (None, None, None))
        if known is not None and value is first and (known.is_cut or type(value) in SCALARS):
            return known
        reader = _Reader(scope.package, self._rewrite)
        mark = _Mark(reader.checksum(value), reader.has_data, reader.is_cut)
        if known is None:
            self._first[variable] = value, scope, mark
        elif value is first and owner is not scope:
            # What tasks share changes with their order. It then no longer tells one step from another.
            self._first[variable] = value, None, known
            return known._replace(has_data=known.has_data and mark == known)
        return mark


class _Reader:
    """Reads one value. Its checksum is equal in every process, and leaves out clients and secrets."""

    def __init__(self, package: str, rewrite: Callable[[str], str]) -> None:
        self._package, self._rewrite, self._room = package, rewrite, _ENTRIES_MAX
        self.has_data = self.is_cut = False

    def checksum(self, value: Any, outer: tuple[int, ...] = ()) -> int:
        kind: type = type(value)
        shown: object = kind.__name__
        if is_printable(value) or kind is range:
            is_long = outer and kind in (str, bytes) and len(value) >= _CHARACTERS_PER_ENTRY
            if not is_long or self._take(len(value) // _CHARACTERS_PER_ENTRY):
                shown = self._rewrite(value) if kind is str else value
                self.has_data |= value is not None
        elif id(value) not in outer and (read := reader_of(set if kind is frozenset else kind, self._package)):
            content, inner = read(value), (*outer, id(value))
            if self._take(len(content) if len(outer) < _DEPTH_MAX else _ENTRIES_MAX + 1):
                # The names of an object's attributes are no data, unlike the members of a set.
                has_keys = isinstance(value, dict | set | frozenset)
                shown = sorted(
                    (self.checksum(key, inner) if has_keys else _crc(key), self.checksum(item, inner))
                    for key, item in entries(content)
                    if not is_secret(key, item)
                )
        return _crc(shown)

    def _take(self, count: int) -> bool:
        self._room -= count
        self.is_cut |= self._room < 0
        return not self.is_cut


def _crc(shown: object) -> int:
    return zlib.crc32(ascii(shown).encode())


def _is_data(value: Any, package: str) -> bool:
    kind: type = type(value)
    return reader_of(kind, package) is not None and not _is_context(value)


def _is_context(value: Any) -> bool:
    return type(value).__module__.startswith(_RUN_PACKAGES)


def bound_values(function: Any) -> list[Any]:
    named: dict[Any, Any] = {}
    if isinstance(function, functools.partial):
        named = dict(enumerate((function.func, *function.args))) | function.keywords
    elif inspect.isfunction(function):
        named = dict(enumerate(function.__defaults__ or ())) | (function.__kwdefaults__ or {})
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            with contextlib.suppress(ValueError):  # The variable has no value yet.
                named[name] = cell.cell_contents
    elif inspect.isroutine(function):
        named = {0: getattr(function, "__self__", None)}
    return [value for name, value in named.items() if not is_secret(name, value)]
