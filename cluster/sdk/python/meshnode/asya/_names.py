"""Finds the functions that a target or a flow names."""

from __future__ import annotations

import ast
import inspect
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any

from .._notices import warn_once
from .._worker._loading import split_target
from ._source import Source, find_module


def callee(value: Any) -> Any:
    """As in Asya, a module that is called stands for its function of the same name: `from stages import tidy`."""
    if isinstance(value, ModuleType) and not callable(value):
        return getattr(value, value.__name__.rpartition(".")[2], value)
    return value


def resolve(names: dict[str, Any], path: str) -> tuple[Callable[..., Any], type | None] | None:
    """The function at a dotted path, and its class if it is a method."""
    owner, value = _look_up(names, path)
    if not callable(value) or inspect.isclass(value):
        return None
    return value, owner if inspect.isclass(owner) else None


def check_calls(source: Source, flow: str, names: dict[str, Any]) -> None:
    """Warns of each module that a flow calls and that has no function of its own name."""
    for call in ast.walk(source.functions[flow]):
        if isinstance(call, ast.Call) and isinstance(call.func, ast.Name):
            value = _look_up(names, call.func.id)[1]
            if isinstance(value, ModuleType) and not callable(value):
                problem = f"{call.func.id} is the module {value.__name__}, which has no function of its own name"
                warn_once(f"{source.path}:{call.lineno}: {problem}; import the function from it")


def find_source(target: str) -> tuple[Source | None, str]:
    """The file and the attribute of a target, without importing anything."""
    location, colon, attribute = split_target(target)
    if location.endswith(".py"):
        return Source(Path(location)) if Path(location).is_file() else None, attribute
    while (path := find_module(location)) is None and not colon and "." in location:
        location, _, last = location.rpartition(".")
        attribute = f"{last}.{attribute}" if attribute else last
    return Source(path) if path else None, attribute


def _look_up(names: dict[str, Any], path: str) -> tuple[Any, Any]:
    first, *rest = path.split(".")
    owner, value = None, names.get(first)
    for part in rest:
        owner, value = value, getattr(value, part, None)
    return owner, callee(value)
