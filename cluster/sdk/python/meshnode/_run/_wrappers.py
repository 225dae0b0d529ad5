"""Sees through the wrappers that libraries put around the coroutine of a task, and around the functions of asyncio.

Tracers and task groups add, remove and rename such wrappers, and a step's key must stay the same.
"""

from __future__ import annotations

import gc
import inspect
from collections.abc import Iterator
from types import CoroutineType, FrameType, FunctionType, MethodType
from typing import Any

from ._awaits import Call

_DEPTH_MAX = 8


def unwrapped(coroutine: Any, package: str) -> Any:
    """The coroutine or decorated function inside all wrappers. `package` is the handler's.

    A wrapper is a library's coroutine that was given exactly one coroutine that has not begun, or that has taken the
    name of a function that it was given.
    """
    for _ in range(_DEPTH_MAX):
        frame = getattr(coroutine, "cr_frame", None)
        if frame is None or module_of(coroutine).partition(".")[0] in (package, "asyncio", "meshnode"):
            break
        given = list(_given(frame))
        inner = {each for each in given if _is_coroutine(each) and each is not coroutine and _is_unstarted(each)}
        if len(inner) != 1:
            name = getattr(coroutine, "__qualname__", None)
            named = (each for each in given if type(each) is FunctionType and each.__qualname__ == name)
            return inspect.unwrap(next(named, coroutine))
        coroutine = inner.pop()
    return coroutine


def module_of(source: Any) -> str:
    """That of a coroutine's or a function's code."""
    frame = getattr(source, "cr_frame", None)
    names = frame.f_globals if frame else source.__globals__ if type(source) is FunctionType else {}
    return str(names.get("__name__", ""))


def wraps(outer: FrameType, inner: FrameType | None) -> bool:
    """Whether the outer frame was given the coroutine or the function of the inner one."""
    return inner is not None and any(_executes_in(each, inner) for each in _given(outer))


def _executes_in(value: Any, frame: FrameType) -> bool:
    if _is_coroutine(value):
        return value.cr_frame is frame
    function = value.__func__ if type(value) is MethodType else value
    return type(function) is FunctionType and function.__code__ is frame.f_code


def _given(frame: FrameType) -> Iterator[Any]:
    """The arguments, the captured variables, and the attributes of `self`. No code of theirs is executed."""
    code, values = frame.f_code, frame.f_locals
    for name in code.co_varnames[: code.co_argcount + code.co_kwonlyargcount] + code.co_freevars:
        yield values.get(name)
    for each in gc.get_referents(values.get("self")):
        yield from list(each.values()) if type(each) is dict else (each,)


def _is_coroutine(value: object) -> bool:
    return type(value) is CoroutineType or type(value) is Call


def _is_unstarted(coroutine: Any) -> bool:
    return inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED
