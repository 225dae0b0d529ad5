"""The shapes of the functions that `ctx.call` takes. Only type checkers import this module."""

from collections.abc import AsyncIterator, Callable, Iterator
from datetime import timedelta
from typing import Any, Protocol, TypeAlias, TypedDict, TypeVar

from ._blocking import BlockingContext
from ._context import Context
from ._usage import Budget

A = TypeVar("A")
T = TypeVar("T")
Input = TypeVar("Input", contravariant=True)
Output = TypeVar("Output", covariant=True)


class ChildOptions(TypedDict, total=False):
    session: str | None
    context: dict[str, Any] | None
    timeout: float | timedelta | None
    budget: Budget | None


class _WithKeyword(Protocol[Input, Output]):
    def __call__(self, input: Input, /, *, ctx: Any) -> Output: ...


class _OnlyKeyword(Protocol[Output]):
    def __call__(self, *, ctx: Any) -> Output: ...


Chunks: TypeAlias = AsyncIterator[Any] | Iterator[Any]
Agent: TypeAlias = (
    Callable[[A], T]
    | Callable[[A, Context], T]
    | Callable[[A, BlockingContext], T]
    | Callable[[Context, A], T]
    | Callable[[BlockingContext, A], T]
    | _WithKeyword[A, T]
)
Trigger: TypeAlias = Callable[[], T] | Callable[[Context], T] | Callable[[BlockingContext], T] | _OnlyKeyword[T]
