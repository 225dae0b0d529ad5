"""`Context` for plain `def` handlers."""

from __future__ import annotations

import asyncio
import functools
import uuid
from collections.abc import Awaitable, Callable, Iterable, Iterator
from datetime import datetime
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar, overload

from ._awaits import BlockingStream
from ._threads import block, block_iterating, invoke

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from ._context import Answer, Context, Seconds, Target
    from ._signatures import Agent, ChildOptions, Chunks, Trigger
    from ._steps import Retry

    Branch = tuple[Target, Any] | Callable[[], Any]

A = TypeVar("A")
T = TypeVar("T")
P = ParamSpec("P")


class BlockingContext:
    """The methods of `Context`, blocking the handler's thread instead of being awaited.

    @mesh.agent
    def resize(url: str, ctx: BlockingContext) -> str:
        return ctx.step("upload", upload, ctx.step("download", download, url))
    """

    def __init__(self, context: Context, loop: asyncio.AbstractEventLoop) -> None:
        self._context, self._loop = context, loop
        self.agent, self.run_id, self.attempt = context.agent, context.run_id, context.attempt
        self.session, self.parent = context.session, context.parent
        self.context, self.ephemeral = context.context, context.ephemeral
        self.report_usage = context.report_usage

    @property
    def idempotency_key(self) -> str:
        return self._context.idempotency_key

    @property
    def traceparent(self) -> str | None:
        return self._context.traceparent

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
        return block(self._loop, lambda: self._context.step(name, function, *args, **kwargs))

    def now(self) -> datetime:
        return block(self._loop, self._context.now)

    def random(self) -> float:
        return block(self._loop, self._context.random)

    def uuid(self) -> uuid.UUID:
        return block(self._loop, self._context.uuid)

    def sleep(self, seconds: Seconds) -> None:
        block(self._loop, lambda: self._context.sleep(seconds))

    @overload
    def call(self, agent: str, input: Any = None, *, returns: type[T], **options: Unpack[ChildOptions]) -> T: ...
    @overload
    def call(self, agent: str, input: Any = None, *, returns: Any = None, **options: Unpack[ChildOptions]) -> Any: ...
    @overload
    def call(self, agent: Agent[A, Any], input: A, *, returns: type[T], **options: Unpack[ChildOptions]) -> T: ...
    @overload
    def call(
        self, agent: Trigger[Any], input: None = None, *, returns: type[T], **options: Unpack[ChildOptions]
    ) -> T: ...
    @overload
    def call(self, agent: Agent[A, Chunks], input: A, **options: Unpack[ChildOptions]) -> Any: ...
    @overload
    def call(self, agent: Trigger[Chunks], input: None = None, **options: Unpack[ChildOptions]) -> Any: ...
    @overload
    def call(self, agent: Agent[A, Awaitable[T]], input: A, **options: Unpack[ChildOptions]) -> T: ...
    @overload
    def call(self, agent: Trigger[Awaitable[T]], input: None = None, **options: Unpack[ChildOptions]) -> T: ...
    @overload
    def call(self, agent: Agent[A, T], input: A, **options: Unpack[ChildOptions]) -> T: ...
    @overload
    def call(self, agent: Trigger[T], input: None = None, **options: Unpack[ChildOptions]) -> T: ...
    @overload
    def call(self, agent: Agent[A, Any], input: A, *, returns: Any, **options: Unpack[ChildOptions]) -> Any: ...
    @overload
    def call(
        self, agent: Trigger[Any], input: None = None, *, returns: Any, **options: Unpack[ChildOptions]
    ) -> Any: ...
    def call(self, agent: Target, input: Any = None, **options: Any) -> Any:
        return block(self._loop, lambda: self._context.call(agent, input, **options))

    def stream(self, agent: Target, input: Any = None, **options: Any) -> Iterator[Any]:
        chunks = block_iterating(self._loop, lambda: self._context.stream(agent, input, **options))
        return BlockingStream(chunks, self._context._execution.awaits)

    def sequence(self, branches: Iterable[Branch]) -> list[Any]:
        """A branch is an agent and its input, or a function without arguments, which gets a thread of its own."""
        starts = _starts(branches)
        return block(self._loop, lambda: self._context.sequence(starts))

    def traverse(self, inputs: Iterable[Any], agent: Target) -> list[Any]:
        return self.sequence((agent, input) for input in inputs)

    def zip(self, *branches: Branch) -> tuple[Any, ...]:
        return tuple(self.sequence(branches))

    def race(self, branches: Iterable[Branch]) -> Any:
        starts = _starts(branches)
        return block(self._loop, lambda: self._context.race(starts))

    def ask_human(self, prompt: str, schema: Any = str, *, timeout: Seconds | None = None) -> Any:
        return self.ask(prompt, schema, timeout=timeout).value

    def ask(self, prompt: str, schema: Any = str, *, timeout: Seconds | None = None) -> Answer[Any]:
        return block(self._loop, lambda: self._context.ask(prompt, schema, timeout=timeout))

    def history(self, count: int = 50) -> list[dict[str, Any]]:
        return block(self._loop, lambda: self._context.history(count))

    def chunk(self, data: Any) -> None:
        block(self._loop, lambda: self._context.chunk(data))

    def progress(self, data: Any) -> None:
        block(self._loop, lambda: self._context.progress(data))


def _starts(branches: Iterable[Branch]) -> list[Any]:
    return [functools.partial(invoke, each) if callable(each) else each for each in branches]
