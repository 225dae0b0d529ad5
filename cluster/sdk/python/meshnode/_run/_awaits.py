"""Fails a run that calls a method of its context and does not await it."""

from __future__ import annotations

import functools
import sys
import types
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from typing import Any, NoReturn, TypeVar, cast

T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., Any])
_OWN_MODULES = [
    f"{__package__}.{name}"
    for name in [
        "_awaits",
        "_context",
        "_methods",
        "_child_methods",
        "_actor_methods",
        "_current_run",
        "_step_method",
        "_blocking",
    ]
]


class Awaits:
    """The calls of one execution that have not been awaited yet."""

    def __init__(self) -> None:
        self.pending: dict[int, str] = {}
        """Where each call was made, by the id of its `Call`. A reference would hide that the handler dropped it."""
        self.forgotten: str | None = None
        """The first call that was dropped or used as a value. It stays, so `except Exception` cannot hide it."""

    def check(self) -> None:
        if self.forgotten is not None:
            raise _not_awaited(self.forgotten)

    def check_at_end(self) -> None:
        self.forgotten = self.forgotten or next(iter(self.pending.copy().values()), None)
        self.check()


class Call(Coroutine[Any, Any, T]):
    """A coroutine that refuses to stand in for its result. A plain one is true, so it would pass for an approval."""

    __slots__ = ("_awaits", "_coroutine", "_place", "method")

    def __init__(self, coroutine: Coroutine[Any, Any, T], awaits: Awaits, method: str) -> None:
        self._coroutine, self._awaits, self.method = coroutine, awaits, method
        awaits.pending[id(self)] = self._place = _place_of(method)

    def claim(self) -> None:
        """Notes that the call is awaited, or was given to something that awaits or closes it."""
        self._awaits.pending.pop(id(self), None)

    def __await__(self) -> Generator[Any, Any, T]:
        self._start()
        try:
            return (yield from self._coroutine.__await__())
        except BaseException:
            self._excuse_others()
            raise

    def send(self, value: Any) -> Any:
        if getattr(self._coroutine, "cr_await", None) is None:
            self._start()
        return self._resume(self._coroutine.send, value)

    def throw(self, *error: Any) -> Any:
        self.claim()
        return self._resume(self._coroutine.throw, *error)

    def close(self) -> None:
        self.claim()
        self._coroutine.close()

    def __del__(self) -> None:
        if id(self) in self._awaits.pending:
            self._awaits.forgotten = self._awaits.forgotten or self._place
            self.close()

    def __bool__(self) -> bool:
        self._refuse()

    def __format__(self, _: str) -> str:
        self._refuse()

    def __eq__(self, other: object) -> bool:
        if isinstance(other, str | int | float | list | dict):
            self._refuse()
        return self is other

    def __hash__(self) -> int:
        return id(self)

    def __repr__(self) -> str:
        return f"<coroutine {self._place}>"

    # Libraries that await a result only if `inspect.iscoroutine` accepts it need the class and the `cr_` attributes.
    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return types.CoroutineType

    def __getattr__(self, name: str) -> Any:
        if not name.startswith("_") and not hasattr(self._coroutine, name):
            # An AttributeError, because libraries probe what they are given.
            raise AttributeError(f"{self._place} has no attribute '{name}' until it is awaited; put `await` before it")
        return getattr(self._coroutine, name)

    def _start(self) -> None:
        self.claim()
        if self._awaits.forgotten is not None:
            self._coroutine.close()
            self._awaits.check()

    def _resume(self, action: Callable[..., Any], *arguments: Any) -> Any:
        try:
            return action(*arguments)
        except StopIteration:
            raise
        except BaseException:
            self._excuse_others()
            raise

    def _excuse_others(self) -> None:
        """A failure or a cancellation may keep correct code from reaching the calls that it has prepared."""
        self._awaits.pending.clear()

    def _refuse(self) -> NoReturn:
        self._awaits.forgotten = self._awaits.forgotten or self._place
        self.close()
        raise _not_awaited(self._place)


class _Unread:
    """The chunks of a child. The child starts with the first read, so a stream that nobody reads is a mistake."""

    def __init__(self, chunks: Any, awaits: Awaits) -> None:
        self._chunks, self._awaits = chunks, awaits
        awaits.pending[id(self)] = _place_of("stream")

    def __del__(self) -> None:
        if place := self._awaits.pending.pop(id(self), None):
            self._awaits.forgotten = self._awaits.forgotten or place

    def __getattr__(self, name: str) -> Any:
        return getattr(self._chunks, name)

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        """For `inspect.isasyncgen` and `inspect.isgenerator`."""
        return type(self._chunks)

    def _claimed(self) -> Any:
        self._awaits.pending.pop(id(self), None)
        return self._chunks


class Stream(_Unread, AsyncGenerator[Any, Any]):
    def __anext__(self) -> Any:
        return self._claimed().__anext__()

    def asend(self, value: Any) -> Any:
        return self._claimed().asend(value)

    def athrow(self, *error: Any) -> Any:
        return self._claimed().athrow(*error)

    def aclose(self) -> Any:
        return self._claimed().aclose()


class BlockingStream(_Unread, Generator[Any, Any, Any]):
    def send(self, value: Any) -> Any:
        return self._claimed().send(value)

    def throw(self, *error: Any) -> Any:
        return self._claimed().throw(*error)

    def close(self) -> None:
        self._claimed().close()


class _WatchedMethod(functools.partial[Any]):
    """An `async def` method whose calls go through `watch`. As a partial, it passes `inspect.iscoroutinefunction`."""

    watch: Callable[[str, Coroutine[Any, Any, Any]], Any]

    def __call__(self, /, *args: Any, **options: Any) -> Any:
        return self.watch(self.func.__name__, self.func(*args, **options))


class _Watching:
    """Makes a context's `_WatchedMethod` at its first use."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self._function = function

    def __get__(self, context: Any, _: type | None = None) -> Any:
        if context is None:
            return self._function
        method = _WatchedMethod(bound := types.MethodType(self._function, context))
        method.watch = context._watch
        return vars(context).setdefault(bound.__name__, functools.update_wrapper(method, bound))


def watched(function: F) -> F:
    """Passes the calls of a context's `async def` method through its `_watch`."""
    return cast(F, _Watching(function))


def _place_of(method: str) -> str:
    caller = sys._getframe(1)
    while caller.f_back and caller.f_globals.get("__name__") in _OWN_MODULES:
        caller = caller.f_back
    return f"ctx.{method}() at {caller.f_code.co_filename}:{caller.f_lineno}"


def _not_awaited(place: str) -> TypeError:
    if place.startswith("ctx.stream("):
        return TypeError(f"{place} was not iterated, so its agent never ran; loop over its chunks, or use ctx.call")
    return TypeError(f"{place} was not awaited; put `await` before it, or use ctx.blocking in a `def` function")
