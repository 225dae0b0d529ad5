"""Lets a retry recognize earlier steps: in another task, or with the id of an earlier run in their inputs."""

from __future__ import annotations

import contextlib
import functools
import inspect
import threading
from collections.abc import Callable
from typing import Any

from .._changes._data import SCALARS, is_secret, mark
from .._values import _json
from ._execution import Execution
from ._scope import Scope

Rewrite = Callable[[str], str]
_SHORT_ID_LENGTH = 8
_ENTRIES_MAX = 32
_RUN_PACKAGES = ("meshnode._run", "meshnode._langgraph")


class RunIdentity:
    def __init__(self, execution: Execution) -> None:
        self._execution, self._thread = execution, threading.get_ident()
        self.id: str = execution.frame.get("run") or ""
        self._earlier: list[str] = execution.frame.get("earlier") or []
        self._is_read = False
        self._first: dict[object, tuple[Any, Scope | None, int]] = {}
        """Each variable's first value, its scope unless tasks share it, and its checksum."""

    def note_read(self) -> None:
        """The handler may derive inputs from an id that differs in this retry. Any thread may call it."""
        if self._is_read or not self._earlier or self._execution.is_stopped:
            return
        if threading.get_ident() != self._thread:
            self._execution.loop.call_soon_threadsafe(self.note_read)
            return
        self._is_read = True
        self._execution.connection.send({"type": "read_id", "id": self._execution.id})

    def step_name(self, name: str) -> str:
        """The name as the first run had it, so that the step keeps its key."""
        for run in (*self._earlier[1:], self.id) if self._earlier else ():
            name = _replace_id(run, self._earlier[0], name)
        return name

    def earlier_digests(self, own: str, digest: Callable[[Rewrite], str]) -> dict[str, Any]:
        """The field `earlier` of a frame whose digest is `own`."""
        digests = (digest(functools.partial(_replace_id, self.id, run)) for run in self._earlier)
        first = next(digests, own) if self._is_read else own
        return {} if first == own else {"earlier": [first, *digests]}

    def item(self, scope: Scope, name: str, function: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> str | None:
        """The field `item`: a hash of what a step's function is given or has captured, if its digest lacks that."""
        call = functools.partial(function, *args, **kwargs)
        values, marks, code = _bound(call), [], getattr(call.func, "__code__", None)
        is_plain = all(type(each) in SCALARS or type(each).__module__.startswith(_RUN_PACKAGES) for each in values[1:])
        if is_plain and inspect.isroutine(function) and not _bound(function):
            return None
        for index, value in enumerate(values):
            values += _bound(value) if index < _ENTRIES_MAX else ()
            first, owner, checksum = self._first.get((code, index), (None, scope, 0))
            if value is first and owner is not scope:  # What tasks share changes with their order.
                self._first[code, index] = value, None, checksum
            else:
                checksum = mark(self.step_name(value) if type(value) is str else value, scope.package, 3, _ENTRIES_MAX)
                self._first.setdefault((code, index), (value, scope, checksum))
            marks.append(checksum)
        is_named = any(type(each) in (str, int) and str(each) and str(each) in name[1:] for each in values)
        return "#" * is_named + _json.digest((marks, getattr(call.func, "__qualname__", "")), {})


def _bound(function: Any) -> list[Any]:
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


def _replace_id(old: str, new: str, text: str) -> str:
    return text.replace(old, new).replace(old[:_SHORT_ID_LENGTH], new[:_SHORT_ID_LENGTH])
