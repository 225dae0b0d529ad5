"""The methods of a context that start children and branches."""

from __future__ import annotations

import functools
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from contextlib import AbstractContextManager
from typing import Any, NamedTuple, TypeVar

from .._derived_keys import marking_generated, sending_once
from .._errors import InvalidInput, InvalidOutput
from .._values import _json
from .._values._durations import Seconds, milliseconds
from .._values._inputs import input_loss, noted_context
from .._values._losses import Loss
from .._values._targets import Target, agent_name, input_type
from .._values._usage import Budget, run_options
from ._awaits import Call, Stream
from ._branches import Start, run_branches
from ._current_run import CurrentRun, timeout_field
from ._options import Options, Retry
from ._step_method import Pending
from ._streams import ChildStream
from ._traversal import Traversal

T = TypeVar("T")
Branch = tuple[Target, Any] | Start
"""An agent and its input, something to await, or an async function without arguments."""


class _Child(NamedTuple):
    """A call that is not sent yet."""

    key: str
    fields: dict[str, Any]
    loss: Loss | None
    sending: Callable[[], AbstractContextManager[None]]


class ChildMethods(CurrentRun):
    def _call_agent(
        self,
        agent: Target,
        input: Any = None,
        *,
        session: str | None = None,
        context: dict[str, Any] | None = None,
        timeout: Seconds | None = None,
        budget: Budget | None = None,
        returns: Any = None,
    ) -> Pending[Any]:
        return self._output(agent, self._child(agent, input, session, context, timeout, budget), returns)

    def _try_agent(self, agent: Target, input: Any, tries: list[str]) -> tuple[str, Pending[Any]]:
        """A call with its key. It continues the child of the earlier tries with these keys."""
        child = self._child(agent, input, None, None, None, None)
        if tries:
            child.fields["earlier_tries"] = tries
        return child.key, self._output(agent, child, None)

    def _output(self, agent: Target, child: _Child, returns: Any) -> Pending[Any]:
        if returns is None and self._execution.handler.keep_types:
            returns = getattr(agent, "agent_output", None)
        elif returns is None and callable(agent):
            self._execution.has_plain_results = True
        adapter, what = _json.adapter_for(returns or Any), f"the output of '{child.fields['agent']}'"
        result = self._call(child, lambda output: _json.convert(output, adapter, what, InvalidOutput))
        return self._watch("call", result)

    def stream(
        self,
        agent: Target,
        input: Any = None,
        *,
        session: str | None = None,
        context: dict[str, Any] | None = None,
        timeout: Seconds | None = None,
        budget: Budget | None = None,
        on_reset: Callable[[], object] | None = None,
    ) -> AsyncGenerator[Any]:
        """Runs an agent as a child, and yields its chunks. A replay yields the same ones.

        If the child withdraws chunks, `on_reset` is called and the stream starts over. Without it the handler is
        replayed, or gets `ChunkSequenceError` if it has begun a step since the first chunk.
        """
        child = self._child(agent, input, session, context, timeout, budget)
        stream = ChildStream(self._execution, child.key, child.fields["agent"], on_reset)
        chunks = stream.read(lambda streams: self._call(child, lambda value: value, stream=streams))
        return Stream(chunks, self._execution.awaits)

    def sequence(self, branches: Iterable[Branch]) -> Pending[list[Any]]:
        """Runs the branches concurrently, and returns their results in order. The first failure cancels the rest."""
        return self._branches("sequence", list(branches))

    def traverse(
        self,
        inputs: Iterable[Any],
        agent: Target,
        *,
        concurrency: int | None = None,
        retry: Retry | int | None = None,
        fresh: bool = False,
        return_exceptions: bool = False,
    ) -> Pending[list[Any]]:
        """Calls one agent with each input, as `sequence` does: `await ctx.traverse(rows, classify, concurrency=20)`.

        With `retry`, a failed child continues after a durable pause, and keeps its completed steps. With `fresh` it
        starts from its beginning instead, and repeats its effects. An error has its input's index in
        `details["item"]`. With `return_exceptions` it takes the place of the result, and the other children go on.
        """
        if concurrency is not None and (type(concurrency) is not int or concurrency < 1):
            raise ValueError(f"concurrency is a whole number of at least 1, not {concurrency!r}")

        def sleep(seconds: float) -> Awaitable[Any]:
            return self._wait("sleep", self._scope().key("sleep"), {"ms": milliseconds(seconds)}, lambda value: value)

        policy = Options.checked(None, retry, None).retry or Retry(1)
        keeps_messages = not (self._execution.handler.is_strict or concurrency or retry or return_exceptions)
        call = functools.partial(self._try_agent, agent)
        each = Traversal(call, sleep, policy, fresh, return_exceptions, keeps_messages)
        return self._branches(
            "sequence", [functools.partial(each.item, *item) for item in enumerate(inputs)], concurrency
        )

    def zip(self, *branches: Branch) -> Pending[tuple[Any, ...]]:
        """Like `sequence`, with a tuple: `a, b = await ctx.zip(("search", query), ("rank", query))`."""
        return self._branches("zip", list(branches))

    def race(self, branches: Iterable[Branch]) -> Pending[Any]:
        """The first success; the other branches are canceled. If all fail, it raises the first error."""
        if not (listed := list(branches)):
            raise ValueError("a race needs at least one branch")
        return self._branches("race", listed)

    def _child(
        self,
        agent: Target,
        input: Any,
        session: str | None,
        context: dict[str, Any] | None,
        timeout: Seconds | None,
        budget: Budget | None,
    ) -> _Child:
        name = agent_name(agent)
        fields = {"agent": name, "input": input, **run_options(session, context, budget), **timeout_field(timeout)}
        encoded = _json.encode_lossy(fields, f"the input for '{name}'", InvalidInput)
        # A copy, since the caller may change the input before it awaits the call.
        copied, loss = _json.decode(encoded), _json.loss_in(fields, encoded)
        loss = loss or input_loss(input, copied["input"], input_type(agent))
        copied |= noted_context(input, copied["input"], copied.get("context"))
        scope, body = self._scope(), b""
        if scope.step is not None or scope.tries is not None:
            given = [input, session, context]
            body = marking_generated(_json.encode_lossy(given, f"the input for '{name}'", InvalidInput), given)
        keys = scope.tries.keys if scope.tries else None
        sending = functools.partial(sending_once, f"an input to '{name}'", body, keys, is_child=True)
        return _Child(scope.key(name), copied, loss, sending)

    async def _call(self, child: _Child, convert: Callable[[Any], T], **more_fields: Any) -> T:
        # A journal may have a child with such an input, and its parent must be able to continue.
        if child.loss is not None and not await self._execution.has_begun(child.key):
            _json.refuse(child.loss, f"the input for '{child.fields['agent']}'", InvalidInput)
        with child.sending():
            return await self._wait("call", child.key, child.fields | more_fields, convert)

    def _branches(self, kind: str, branches: list[Branch], limit: int | None = None) -> Pending[Any]:
        starts = [functools.partial(self._call_agent, *each) if isinstance(each, tuple) else each for each in branches]
        for start in starts:
            if not callable(start) and not isinstance(start, Awaitable):
                raise TypeError(f"a branch is (agent, input), an awaitable or an async function, not {start!r}")
            if isinstance(start, Call):
                start.claim()
        scope = self._scope()
        return self._watch(kind, run_branches(self._execution, scope, scope.key(kind), starts, kind, limit))
