"""The method `step`, which a context shares with the result of its `with_options`."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Concatenate, ParamSpec, TypeVar, overload

from .._threads import block
from ._jobs import thread_call
from ._options import Options, Retry

A = TypeVar("A")
T = TypeVar("T")
P = ParamSpec("P")
Pending = Coroutine[Any, Any, T]


class Steps:
    """Takes steps: `await ctx.with_options(timeout=30).step("fetch", fetch, url)`."""

    def __init__(self, take: Callable[..., Pending[Any]], options: Options | None) -> None:
        self._take, self._options = take, options

    # A ParamSpec allows no further keywords, so beside an option only the first argument is checked.
    @overload
    def step(
        self, name: str, function: Callable[..., Any], /, *args: Any, returns: type[T], **kwargs: Any
    ) -> Pending[T]: ...
    @overload
    def step(
        self, name: str, function: Callable[..., Any], /, *args: Any, returns: object, **kwargs: Any
    ) -> Pending[Any]: ...
    @overload
    def step(
        self, name: str, function: Callable[..., Awaitable[T]], /, *, retry: Retry | int | None, **kwargs: Any
    ) -> Pending[T]: ...
    @overload
    def step(
        self,
        name: str,
        function: Callable[Concatenate[A, ...], Awaitable[T]],
        first: A,
        /,
        *args: Any,
        retry: Retry | int | None,
        **kwargs: Any,
    ) -> Pending[T]: ...
    @overload
    def step(
        self, name: str, function: Callable[..., T], /, *, retry: Retry | int | None, **kwargs: Any
    ) -> Pending[T]: ...
    @overload
    def step(
        self,
        name: str,
        function: Callable[Concatenate[A, ...], T],
        first: A,
        /,
        *args: Any,
        retry: Retry | int | None,
        **kwargs: Any,
    ) -> Pending[T]: ...
    @overload
    def step(self, name: str, function: Callable[..., Awaitable[T]], /, *, once: bool, **kwargs: Any) -> Pending[T]: ...
    @overload
    def step(
        self,
        name: str,
        function: Callable[Concatenate[A, ...], Awaitable[T]],
        first: A,
        /,
        *args: Any,
        once: bool,
        **kwargs: Any,
    ) -> Pending[T]: ...
    @overload
    def step(self, name: str, function: Callable[..., T], /, *, once: bool, **kwargs: Any) -> Pending[T]: ...
    @overload
    def step(
        self, name: str, function: Callable[Concatenate[A, ...], T], first: A, /, *args: Any, once: bool, **kwargs: Any
    ) -> Pending[T]: ...
    @overload
    def step(
        self, name: str, function: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs
    ) -> Pending[T]: ...
    @overload
    def step(self, name: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Pending[T]: ...
    def step(  # type: ignore[misc]  # The function's own keywords cannot be named like an option.
        self,
        name: str,
        function: Callable[..., Any],
        /,
        *args: Any,
        retry: Retry | int | None = None,
        once: bool = False,
        returns: Any = None,
        **kwargs: Any,
    ) -> Pending[Any]:
        """Calls `function(*args, **kwargs)`, and records its result or exception.

        The result goes through JSON, and comes back as the type `returns`, by default the function's return annotation.
        With `Mesh` or `keep_types` it needs neither, and comes back as the type that it had.
        `retry` is a `Retry` or a number of attempts. With `once`, an interrupted step raises `OutcomeUnknown` instead
        of being executed again.
        """
        return self._take(name, function, args, kwargs, retry, once, returns, self._options)


class BlockingSteps:
    """`Steps` for a plain `def` function."""

    def __init__(self, steps: Steps, loop: asyncio.AbstractEventLoop) -> None:
        self._steps, self._loop = steps, loop

    @overload
    def step(self, name: str, function: Callable[..., Any], /, *args: Any, returns: type[T], **kwargs: Any) -> T: ...
    @overload
    def step(self, name: str, function: Callable[..., Any], /, *args: Any, returns: object, **kwargs: Any) -> Any: ...
    @overload
    def step(
        self, name: str, function: Callable[..., Awaitable[T]], /, *, retry: Retry | int | None, **kwargs: Any
    ) -> T: ...
    @overload
    def step(
        self,
        name: str,
        function: Callable[Concatenate[A, ...], Awaitable[T]],
        first: A,
        /,
        *args: Any,
        retry: Retry | int | None,
        **kwargs: Any,
    ) -> T: ...
    @overload
    def step(self, name: str, function: Callable[..., T], /, *, retry: Retry | int | None, **kwargs: Any) -> T: ...
    @overload
    def step(
        self,
        name: str,
        function: Callable[Concatenate[A, ...], T],
        first: A,
        /,
        *args: Any,
        retry: Retry | int | None,
        **kwargs: Any,
    ) -> T: ...
    @overload
    def step(self, name: str, function: Callable[..., Awaitable[T]], /, *, once: bool, **kwargs: Any) -> T: ...
    @overload
    def step(
        self,
        name: str,
        function: Callable[Concatenate[A, ...], Awaitable[T]],
        first: A,
        /,
        *args: Any,
        once: bool,
        **kwargs: Any,
    ) -> T: ...
    @overload
    def step(self, name: str, function: Callable[..., T], /, *, once: bool, **kwargs: Any) -> T: ...
    @overload
    def step(
        self, name: str, function: Callable[Concatenate[A, ...], T], first: A, /, *args: Any, once: bool, **kwargs: Any
    ) -> T: ...
    @overload
    def step(self, name: str, function: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs) -> T: ...
    @overload
    def step(self, name: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T: ...
    def step(self, name: str, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        with thread_call(str(name), function, args, kwargs):
            return block(self._loop, lambda: self._steps.step(name, function, *args, **kwargs))
