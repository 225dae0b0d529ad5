"""Names a missing `await` in a turn, and one too many."""

from __future__ import annotations

import functools
import inspect
import linecache
import re
import sys
import traceback
from collections.abc import Coroutine
from contextvars import ContextVar
from types import MethodType
from typing import Any

_AWAITS_NO_AWAITABLE = re.compile(r"can't be (used in 'await' expression|awaited)$")
_USES_COROUTINE = re.compile(r"\bcoroutine\b")
_AWAITED_EFFECT = re.compile(
    r"\bawait\s+[\w.]*\b((ctx|context)\.(send|start|set_timer|cancel_timer|stop|emit|destroy)|self\.\w+\.(put|delete))\("
)
_NO_AWAIT = (
    "a table's put and delete, and ctx.emit, destroy, send, start, set_timer, cancel_timer and stop take no `await`, "
    "since they take effect with the turn"
)

_made: ContextVar[list[tuple[Coroutine[Any, Any, Any], str]] | None] = ContextVar("meshnode_awaited", default=None)
"""The coroutines of the actor's own methods that may not have begun, and where each was made."""


class _Noting(functools.partial[Any]):
    """As a partial, it passes `inspect.iscoroutinefunction`."""

    def __call__(self, /, *args: Any, **options: Any) -> Any:
        coroutine = self.func(*args, **options)
        return must_await(coroutine, f"self.{coroutine.__name__}()", 2) if inspect.iscoroutine(coroutine) else coroutine


def must_await(coroutine: Coroutine[Any, Any, Any], what: str, depth: int) -> Any:
    """Fails the turn unless it awaits the coroutine. The user's code is `depth` frames above."""
    if (made := _made.get()) is not None:
        while made and not _is_waiting(made[-1][0]):
            made.pop()
        caller = sys._getframe(depth)
        made.append((coroutine, f"{what} at {caller.f_code.co_filename}:{caller.f_lineno}"))
    return coroutine


def watched(member: Any) -> Any:
    """An attribute of an actor. If it is an `async def` method, the turn must await each of its calls."""
    if type(member) is not MethodType or _made.get() is None:
        return member
    if not inspect.isfunction(function := member.__func__) or not inspect.iscoroutinefunction(function):
        return member
    return MethodType(functools.update_wrapper(_Noting(function), function), member.__self__)


class checking_awaits:
    """Surrounds a method or a hook of an `Actor`. A class costs less than a generator."""

    __slots__ = ("_made", "_token")

    def __enter__(self) -> None:
        self._made: list[tuple[Coroutine[Any, Any, Any], str]] = []
        self._token = _made.set(self._made)

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        made = self._made
        try:
            if error is None:
                if made and (problem := _missing_await(made)):
                    raise TypeError(problem)
            elif isinstance(error, TypeError | AttributeError) and (
                hint := await_hint(error) or (_USES_COROUTINE.search(str(error)) and _missing_await(made))
            ):
                raise TypeError(f"{error}; {hint}") from error
        finally:
            _made.reset(self._token)
            for coroutine, _ in made:
                if _is_waiting(coroutine):
                    coroutine.close()


def _missing_await(made: list[tuple[Coroutine[Any, Any, Any], str]]) -> str | None:
    place = next((place for coroutine, place in made if _is_waiting(coroutine)), None)
    return place and f"{place} was not awaited, so it did nothing; put `await` before it, in an `async def`"


def await_hint(error: Exception) -> str | None:
    """The fix, if the error comes from `await ctx.send(...)` or the like."""
    if type(error) is not TypeError or not _AWAITS_NO_AWAITABLE.search(str(error)):
        return None
    *_, (frame, line) = traceback.walk_tb(error.__traceback__)
    source = linecache.getline(frame.f_code.co_filename, line, frame.f_globals)
    return _NO_AWAIT if not source or _AWAITED_EFFECT.search(source) else None


def _is_waiting(coroutine: Coroutine[Any, Any, Any]) -> bool:
    return inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED
