"""Makes a pydantic-ai agent durable. It needs `pip install pydantic-ai-slim`."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Mapping
from concurrent.futures import Executor, Future
from contextvars import ContextVar, copy_context
from typing import Any, ClassVar

from . import _patches
from ._changes._tracked import TrackedCoroutine
from ._changes._tracker import Tracker
from ._run._context import Context, current_context
from ._run._jobs import thread_call
from ._run._prices import ModelUse
from ._run._scope import current_scope
from ._run._steps import current_step, note_input, tool_fields
from ._run._tasks import looks_through
from ._run._wrappers import unwrapped
from ._threads import current_observer, is_async, observed, on_loop, setting
from ._values import _shown

try:
    from anyio import to_thread
    from pydantic_ai import Agent, AgentRunResult, DeferredToolRequests, DeferredToolResults, RunContext, ToolDenied
    from pydantic_ai.agent import EventStreamHandler
    from pydantic_ai.capabilities import WrapRunHandler
    from pydantic_ai.durable_exec import (
        JSON_CODEC,
        BaseDurabilityCapability,
        DurabilityEngineSpec,
        DurableOperationId,
        EventStreamHandlerId,
        JournalCallableOperationBackend,
        ModelCompactMessagesId,
        ModelRequestId,
        RoleBasedOperationConfig,
        ToolsetCallToolId,
        record_durable_unit,
        replay_scope,
    )
    from pydantic_ai.messages import (
        AgentStreamEvent,
        ModelResponse,
        PartDeltaEvent,
        PartStartEvent,
        TextPart,
        TextPartDelta,
        ToolCallPart,
    )
    from pydantic_ai.models import Model
except ImportError as error:
    raise type(error)(
        f"MeshDurability needs pydantic-ai 2.82 or later ({error}); run: pip install 'pydantic-ai-slim>=2.82,<3'"
    ) from error

__all__ = ["MeshDurability", "ask_for_approval"]

_current_call: ContextVar[ToolCallPart | None] = ContextVar("meshnode_tool_call", default=None)


class MeshDurability(BaseDurabilityCapability[Any]):
    """Records the agent's model requests and tool calls as steps of the run that uses it.

        assistant = Agent("openai:gpt-6.2-sol", name="assistant", capabilities=[MeshDurability()])

        @mesh.agent
        async def support(question: str) -> str:
            return (await assistant.run(question)).output

    With `stream`, the model's text reaches the run's readers as it arrives. The other arguments are those of every
    durability capability. Outside a run, the agent works as it does without this capability.
    """

    engine_spec: ClassVar[DurabilityEngineSpec] = DurabilityEngineSpec(
        engine_name="meshnode", durable_unit_noun="step", durable_container_noun="run", codec=JSON_CODEC
    )

    def __init__(
        self,
        *,
        stream: bool = True,
        name: str | None = None,
        models: Mapping[str, Model] | None = None,
        event_stream_handler: EventStreamHandler[Any] | None = None,
    ) -> None:
        handler = _streaming(event_stream_handler) if stream else event_stream_handler
        super().__init__(models=models, name=name, event_stream_handler=handler)
        self._streams, self._has_listener = stream, event_stream_handler is not None

    @property
    def in_durable_context(self) -> bool:
        return _context() is not None

    @property
    def has_wrap_run_event_stream(self) -> bool:
        return self._has_listener or (self._streams and self.in_durable_context)

    def get_durable_operation_backend(self) -> _Steps:
        return _Steps(self.name, self.default_model_id, records_events=self._has_listener)

    async def wrap_run(self, ctx: RunContext[Any], *, handler: WrapRunHandler) -> AgentRunResult[Any]:
        if not self.in_durable_context:
            return await handler()
        # `replay_scope` keeps replayed steps out of the agent's traces.
        with replay_scope(), _named_scope(self.name):
            return await super().wrap_run(ctx, handler=handler)

    async def wrap_tool_execute(self, ctx: RunContext[Any], *, call: ToolCallPart, **arguments: Any) -> Any:
        if not self.in_durable_context:
            return await super().wrap_tool_execute(ctx, call=call, **arguments)
        response = next((each for each in reversed(ctx.messages) if isinstance(each, ModelResponse)), None)
        ids = [each.tool_call_id for each in response.tool_calls] if response else []
        position = ids.index(call.tool_call_id) if call.tool_call_id in ids else call.tool_name
        with setting(_current_call, call), _named_scope(f"tool.{ctx.run_step}.{position}"):
            return await super().wrap_tool_execute(ctx, call=call, **arguments)

    async def durable_sleep(self, seconds: float) -> None:
        ctx = _required_context()
        await on_loop(ctx._execution.loop, lambda: ctx.sleep(seconds))


async def ask_for_approval(
    _: RunContext[Any], requests: DeferredToolRequests, *, end_user: bool = False
) -> DeferredToolResults:
    """Asks a person about each call of a tool that has `requires_approval`. The model learns why one was rejected.

    Agent(model, name="clerk", capabilities=[HandleDeferredToolCalls(ask_for_approval), MeshDurability()])

    To let the run's user answer, pass `functools.partial(ask_for_approval, end_user=True)`.
    """
    ctx = _required_context()
    questions = (
        ctx.ask(f"Allow {call.tool_name} with {call.args_as_json_str()}?", bool, end_user=end_user)
        for call in requests.approvals
    )
    answers = await on_loop(ctx._execution.loop, lambda: ctx.sequence(questions))
    return requests.build_results(
        approvals={
            call.tool_call_id: answer.value or ToolDenied(answer.comment or "A person rejected this call.")
            for call, answer in zip(requests.approvals, answers, strict=True)
        }
    )


class _Steps(JournalCallableOperationBackend[None]):
    def __init__(self, agent: str, default_model_id: str | None, records_events: bool) -> None:
        config = RoleBasedOperationConfig(model=None, event=None, capability=None, tool=None)
        super().__init__(agent_name=agent, default_model_id=default_model_id, config=config)
        self._agent, self._records_events = agent, records_events

    def execution_attempt(self) -> int:
        return ctx.attempt if (ctx := _context()) else 1

    async def execute(
        self,
        *,
        operation_id: DurableOperationId,
        name: str,
        body: Callable[[], Awaitable[object]],
        cache_key: tuple[object, ...],
        config: None,
    ) -> object:
        ctx = _context()
        if ctx is None or (isinstance(operation_id, EventStreamHandlerId) and not self._records_events):
            return await body()
        has_executed = False
        loop = _loop_for(ctx, getattr(operation_id, "toolset_kind", None))
        call = _current_call.get() if hasattr(operation_id, "toolset_kind") else None

        async def step() -> object:
            nonlocal has_executed
            has_executed = True
            if call is not None:
                note_input(lambda: _shown.of_model(call.args or {}), always=True)
            elif isinstance(operation_id, ModelRequestId):
                messages = next((each for each in cache_key if isinstance(each, list)), None)
                note_input(lambda: _shown.of_model({"messages": messages}))
            with _observing_threads():
                result = await on_loop(loop, body)
            if isinstance(operation_id, ModelRequestId | ModelCompactMessagesId) and isinstance(result, dict):
                _report_usage(ctx, JSON_CODEC.load(ModelResponse, result.get("response", result)))
            return result

        run = next((each for each in cache_key if isinstance(each, RunContext)), None)
        data = {"deps": run.deps} if run is not None else None
        name = name.removeprefix(f"{self._agent}__")
        fields: dict[str, Any] = {"hidden": True}
        if call is not None and isinstance(operation_id, ToolsetCallToolId):
            fields = tool_fields(ctx._execution, call.tool_name, call.args_as_json_str())
        elif name.startswith(("model.request", "model.compact_messages", "model.count_tokens")):
            fields["purpose"] = {"kind": "model"}
        with thread_call(name):
            result = await on_loop(
                ctx._execution.loop, lambda: ctx._take_step(name, step, (), {}, None, False, None, None, fields, data)
            )
        record_durable_unit(executed=has_executed)
        return result


class _ObservedThreads(Executor):
    """Executes a `def` tool in one of AnyIO's threads, as pydantic-ai does, and says which step that works for."""

    def submit(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        def call() -> Any:
            with observed(current_observer.get()):
                return function(*args, **kwargs)

        return asyncio.run_coroutine_threadsafe(to_thread.run_sync(call), asyncio.get_running_loop())


def _observing_threads() -> contextlib.AbstractContextManager[None]:
    """The jobs of a pool that the user has chosen are observed already."""
    if current_observer.get() is None or any(isinstance(each, Executor) for each in copy_context().values()):
        return contextlib.nullcontext()
    return Agent.using_thread_executor(_ObservedThreads())


def _loop_for(ctx: Context, toolset_kind: str | None) -> asyncio.AbstractEventLoop:
    """Where a step's body executes. `run_sync` has a loop of its own, in the caller's thread.

    An MCP session belongs to that loop, and a tool's `deps` may belong to the handler's thread. A model's client is
    shared by all runs, so it stays on the worker's loop.
    """
    own, workers = asyncio.get_running_loop(), ctx._execution.loop
    if toolset_kind == "mcp":
        return own
    if toolset_kind is None or is_async(ctx._execution.handler.function):
        return workers
    if own.get_task_factory() is None:
        _patches.set_task_factory(own, _scoped_task)
    return own


def _scoped_task(loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> asyncio.Task[Any]:
    """Gives the tasks inside a tool the keys and the tracker that they would have on the worker's loop."""
    context = options.pop("context", None) or copy_context()
    if _current_call.get() and current_step.get() and (scope := current_scope.get()):
        context = context.copy()
        inner = unwrapped(coroutine, scope.package)
        is_unwrapped = scope.timeouts.format.is_current(scope) and looks_through(scope, coroutine, inner)
        named = inner if is_unwrapped else coroutine
        context.run(current_scope.set, scope.for_task(named, sys._getframe(1)))
        if isinstance(tracker := current_observer.get(), Tracker):
            coroutine = TrackedCoroutine(coroutine, tracker)
    return asyncio.Task(coroutine, loop=loop, **{**options, "context": context})


def _report_usage(ctx: Context, response: ModelResponse) -> None:
    cost = response.usage.cost
    if cost is None:
        with contextlib.suppress(LookupError, ValueError):  # The model has no known price.
            cost = response.cost().total_price
    use = ModelUse(response.model_name, response.usage.input_tokens, response.usage.output_tokens)
    use.report(ctx, None if cost is None else float(cost))


def _streaming(listener: EventStreamHandler[Any] | None) -> EventStreamHandler[Any]:
    """An event handler that sends the model's text as chunks, and passes all events on to the user's handler."""

    async def forwarded(events: AsyncIterable[AgentStreamEvent]) -> AsyncIterator[AgentStreamEvent]:
        async for event in events:
            match event:
                case (
                    PartStartEvent(part=TextPart(content=text))
                    | PartDeltaEvent(delta=TextPartDelta(content_delta=text))
                ) if text and (ctx := _context()):
                    await ctx.chunk(text)
            yield event

    async def handle(run: RunContext[Any], events: AsyncIterable[AgentStreamEvent]) -> None:
        stream = forwarded(events)
        if listener is not None:
            await listener(run, stream)
        async for _ in stream:
            pass

    return handle


def _named_scope(name: str) -> contextlib.AbstractContextManager[None]:
    """Keeps the tasks of pydantic-ai out of step keys, so that an open run survives an upgrade that changes them."""
    scope = _required_context()._scope()
    while scope.created_by and scope.created_by[0] == "pydantic_ai":
        scope = scope.created_by[1]
    return setting(current_scope, scope.below(scope.key(name)))


def _context() -> Context | None:
    return current_context.get() if current_scope.get() else None


def _required_context() -> Context:
    if (ctx := _context()) is None:
        raise RuntimeError("this works only inside a run; call the agent from a function with @mesh.agent")
    return ctx
