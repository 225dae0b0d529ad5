"""Finds the objects that a step is given, and those that do not belong to its run."""

from __future__ import annotations

import contextlib
import functools
import inspect
import itertools
import sys
import types
import weakref
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from ._data import SCALARS, entries, is_library, is_secret, reader_of

_GLOBALS_MAX = 5000
_ENTRIES_MAX = 64
_first_users: dict[int, tuple[weakref.ref[Any], object]] = {}
_CHANGED_MAX = 1024
_changed: dict[int, tuple[Any, object]] = {}
"""What steps have changed lately, and in which execution. Lists and dicts allow no weak references."""


def data_of_call(function: Any, args: tuple[Any, ...] = (), kwargs: Mapping[str, Any] | None = None) -> dict[str, Any]:
    """By position or keyword, with what a partial has bound, and the `self` of a method or a callable object."""
    if type(function) is types.FunctionType and not kwargs and SCALARS.issuperset(map(type, args)):
        return {}
    named = dict(kwargs or {})
    while isinstance(function, functools.partial):
        function, args, named = function.func, function.args + args, function.keywords | named
    code = getattr(function, "__code__", None)
    names = code.co_varnames[inspect.ismethod(function) : code.co_argcount] if isinstance(code, types.CodeType) else ()
    for index, value in enumerate(args):
        if index >= len(names) or not is_secret(names[index], value):
            named[str(index)] = value
    if not inspect.isfunction(function):
        is_bound = inspect.isroutine(function) or isinstance(function, types.MethodWrapperType)
        named[".self"] = getattr(function, "__self__", None) if is_bound else function
    return {name: value for name, value in named.items() if type(value) not in SCALARS}


def captured_by(function: Any) -> list[Any]:
    """The values of a function's free variables and defaults."""
    values = list(getattr(function, "__defaults__", None) or ())
    for cell in getattr(function, "__closure__", None) or ():
        with contextlib.suppress(ValueError):  # The variable has no value yet.
            values.append(cell.cell_contents)
    return values


class LastingObjects:
    """Those that outlive an execution. They still have a step's changes in a replay, and those of other runs too."""

    def __init__(self, handler: Callable[..., Any], package: str) -> None:
        self._package, self._user = package, object()
        self.by_id: dict[int, Any] = {}
        _forget_unused()
        inner = inspect.unwrap(handler)
        self._add([*data_of_call(inner).values(), *captured_by(inner), *getattr(inner, "__globals__", {}).values()])

    def check(self, value: Any) -> None:
        """Adds an object that its class's module names, or that another execution has used, as after `cache`."""
        if _changed.get(key := id(value), (None, self._user))[1] is not self._user:
            self.by_id[key] = value
        elif key not in _first_users:
            with contextlib.suppress(TypeError):
                _first_users[key] = weakref.ref(value, functools.partial(_first_users.pop, key)), self._user
                self._add([sys.modules.get(type(value).__module__)])
        elif _first_users[key][1] is not self._user:
            self.by_id[key] = value

    def note_changed(self, values: Iterable[Any]) -> None:
        for value in itertools.islice(values, _ENTRIES_MAX):
            _changed.setdefault(id(value), (value, self._user))
        if len(_changed) > 2 * _CHANGED_MAX:
            _forget_unused()

    def _add(self, values: Iterable[Any]) -> None:
        """Follows names and attributes. A global list or dict may well hold the data of this run."""
        queue = deque(values)
        while queue and len(self.by_id) < _GLOBALS_MAX:
            value = queue.popleft()
            kind: Any = type(value)
            if kind in SCALARS or id(value) in self.by_id:
                continue
            self.by_id[id(value)] = value
            if issubclass(kind, types.ModuleType | type):
                name = value.__module__ if issubclass(kind, type) else value.__name__
                if not is_library(str(name), self._package):
                    queue.extend(item for key, item in list(vars(value).items()) if not key.startswith("__"))
            elif isinstance(read := reader_of(kind, self._package), functools.partial):
                queue.extend(item for _, item in itertools.islice(entries(read(value)), _ENTRIES_MAX))


def _forget_unused() -> None:
    probe = (object(), None)
    unused = sys.getrefcount(probe[0])
    for key, entry in list(_changed.items()):
        if sys.getrefcount(entry[0]) <= unused:
            _changed.pop(key, None)
    for key in list(_changed)[:-_CHANGED_MAX]:
        _changed.pop(key, None)
