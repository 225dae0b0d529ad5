"""The decorators that mark functions in a flow's file. They are read from the source, and do nothing when executed."""

from __future__ import annotations

import builtins
import contextlib
import functools
import importlib.util
import sys
from collections.abc import Callable, Iterator
from types import ModuleType
from typing import Any, TypeVar

from .._counterparts import COMPILER_NAMES, missing

F = TypeVar("F", bound=Callable[..., Any])


def flow(function: F) -> F:
    """Marks a function whose calls run as agents of their own.

    @flow
    def publish(p: dict) -> dict:
        p = write(p)
        if p["is_risky"]:
            p = review(p)
        return p
    """
    return function


def actor(function: F) -> F:
    """Marks a function that runs as an agent of its own, however a flow calls it: `p["rank"] = rank(p["a"], 3)`."""
    return function


def inline(function: F) -> F:
    """Marks a function that runs in the flow's own worker: `p = inline(tidy)(p)`."""
    return function


def unfold(function: F) -> F:
    """Marks a function whose body is part of each flow that calls it: `p = unfold(prepare)(p)`."""
    return function


FUNCTIONS = {"flow": flow, "actor": actor, "inline": inline, "unfold": unfold}
# This module stands in for an absent `asya_lab.flow`.
globals()["__getattr__"] = functools.partial(missing, "asya_lab.flow", COMPILER_NAMES)


@contextlib.contextmanager
def markers_provided() -> Iterator[None]:
    """Lets a file load that uses the markers without importing them, or imports them from an absent `asya_lab`."""
    added = [name for name in FUNCTIONS if not hasattr(builtins, name)]
    vars(builtins).update({name: FUNCTIONS[name] for name in added})
    if "asya_lab" not in sys.modules and importlib.util.find_spec("asya_lab") is None:
        sys.modules["asya_lab"] = ModuleType("asya_lab")
        sys.modules["asya_lab.flow"] = vars(sys.modules["asya_lab"])["flow"] = sys.modules[__name__]
    try:
        yield
    finally:
        for name in added:
            delattr(builtins, name)
