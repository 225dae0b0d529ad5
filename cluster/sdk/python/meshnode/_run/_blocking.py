"""`Context` for plain `def` handlers."""

from __future__ import annotations

import asyncio
import functools
import uuid
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from datetime import datetime
from typing import Any, NoReturn, TypeVar, overload

from .._actors._calls import ActorCall
from .._threads import block, block_iterating, invoke
from .._values._durations import Seconds
from .._values._targets import Target, agent_name
from ._actor_methods import step_name
from ._awaits import BlockingStream
from ._jobs import thread_call
from ._log import RunLog
from ._methods import Answer, Methods, RunFile
from ._options import Retry
from ._scope import current_scope
from ._step_method import BlockingSteps

Branch = tuple[Target, Any] | Callable[[], Any]
T = TypeVar("T")


class BlockingFile:
    """`RunFile` for a plain `def` function."""

    def __init__(self, file: RunFile, loop: asyncio.AbstractEventLoop) -> None:
        self._file, self._loop = file, loop
        self.name, self.media_type, self.size = file.name, file.media_type, file.size

    def read(self) -> bytes:
        return block(self._loop, self._file.read)


class BlockingMethods(BlockingSteps):
    """The methods of `BlockingContext`, but for those whose types mention a context."""

    def __init__(self, context: Methods, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(context, loop)
        self._context = context
        self.agent, self.session, self.attempt = context.agent, context.session, context.attempt
        self.context, self.ephemeral = context.context, context.ephemeral
        self.owner, self.user, self.labels = context.owner, context.user, context.labels
        self.files = [BlockingFile(each, loop) for each in context.files]
        self.report_usage = context.report_usage

    @property
    def run_id(self) -> str:
        return self._context.run_id

    @property
    def parent(self) -> str | None:
        return self._context.parent

    @property
    def idempotency_key(self) -> str:
        return self._context.idempotency_key

    @property
    def is_replaying(self) -> bool:
        return self._context.is_replaying

    @property
    def log(self) -> RunLog:
        return self._context.log

    @property
    def traceparent(self) -> str | None:
        return self._context.traceparent

    def with_options(
        self,
        *,
        timeout: Seconds | None = None,
        retry: Retry | int | None = None,
        undo: Callable[[Any], object] | None = None,
    ) -> BlockingSteps:
        return BlockingSteps(self._context.with_options(timeout=timeout, retry=retry, undo=undo), self._loop)

    def patched(self, name: str) -> bool:
        return block(self._loop, lambda: self._context.patched(name))

    @overload
    def receive(self, name: str, returns: type[T], *, timeout: Seconds | None = None) -> T: ...
    @overload
    def receive(self, name: str, returns: Any = Any, *, timeout: Seconds | None = None) -> Any: ...
    def receive(self, name: str, returns: Any = Any, *, timeout: Seconds | None = None) -> Any:
        with thread_call(f"receive:{name}"):
            return block(self._loop, lambda: self._context.receive(name, returns, timeout=timeout))

    def continue_as_new(self, input: Any = None) -> NoReturn:
        block(self._loop, lambda: self._context.continue_as_new(input))

    def now(self) -> datetime:
        with thread_call("now"):
            return block(self._loop, self._context.now)

    def random(self) -> float:
        with thread_call("random"):
            return block(self._loop, self._context.random)

    def uuid(self) -> uuid.UUID:
        with thread_call("uuid"):
            return block(self._loop, self._context.uuid)

    def sleep(self, seconds: Seconds) -> None:
        with thread_call("sleep", seconds):
            block(self._loop, lambda: self._context.sleep(seconds))

    def tell(self, actor: str | ActorCall[Any], message: Any = None, *, delay: Seconds | None = None) -> None:
        with thread_call(*step_name(actor, message)):
            block(self._loop, lambda: self._context.tell(actor, message, delay=delay))

    def stream(self, agent: Target, input: Any = None, **options: Any) -> Iterator[Any]:
        with thread_call(agent_name(agent), input):
            scope = current_scope.get()

        def start() -> AsyncIterator[Any]:
            current_scope.set(scope)
            return self._context.stream(agent, input, **options)

        chunks = block_iterating(self._loop, start)
        return BlockingStream(chunks, self._context._execution.awaits)

    def sequence(self, branches: Iterable[Branch]) -> list[Any]:
        """A branch is an agent and its input, or a function without arguments, which gets a thread of its own."""
        starts = _starts(branches)
        with thread_call("sequence", *starts):
            return block(self._loop, lambda: self._context.sequence(starts))

    def traverse(self, inputs: Iterable[Any], agent: Target, **options: Any) -> list[Any]:
        items = list(inputs)
        with thread_call("sequence", *((agent, item) for item in items)):
            return block(self._loop, lambda: self._context.traverse(items, agent, **options))

    def zip(self, *branches: Branch) -> tuple[Any, ...]:
        return tuple(self.sequence(branches))

    def race(self, branches: Iterable[Branch]) -> Any:
        starts = _starts(branches)
        with thread_call("race", *starts):
            return block(self._loop, lambda: self._context.race(starts))

    def ask_human(
        self,
        prompt: str,
        schema: Any = str,
        *,
        timeout: Seconds | None = None,
        approvers: Sequence[str] | None = None,
        exclude_owner: bool = False,
        end_user: bool = False,
    ) -> Any:
        who: dict[str, Any] = {"approvers": approvers, "exclude_owner": exclude_owner, "end_user": end_user}
        return self.ask(prompt, schema, timeout=timeout, **who).value

    def ask(
        self,
        prompt: str,
        schema: Any = str,
        *,
        timeout: Seconds | None = None,
        approvers: Sequence[str] | None = None,
        exclude_owner: bool = False,
        end_user: bool = False,
    ) -> Answer[Any]:
        who: dict[str, Any] = {"approvers": approvers, "exclude_owner": exclude_owner, "end_user": end_user}
        with thread_call("ask", prompt):
            return block(self._loop, lambda: self._context.ask(prompt, schema, timeout=timeout, **who))

    def history(self, count: int = 50) -> list[dict[str, Any]]:
        return block(self._loop, lambda: self._context.history(count))

    def chunk(self, data: Any) -> None:
        block(self._loop, lambda: self._context.chunk(data))

    def progress(self, data: Any) -> None:
        block(self._loop, lambda: self._context.progress(data))


def _starts(branches: Iterable[Branch]) -> list[Any]:
    return [functools.partial(invoke, each) if callable(each) else each for each in branches]
