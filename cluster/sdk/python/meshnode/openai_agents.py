"""Makes agents of the OpenAI Agents SDK durable. It needs `pip install openai-agents`."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

import openai
from agents.agent import Agent
from agents.items import ModelResponse
from agents.result import RunResult, RunResultStreaming
from agents.run import Runner
from agents.run_config import RunConfig
from agents.usage import Usage
from openai.types.responses import Response, ResponseStreamEvent
from pydantic import TypeAdapter

from ._changes._data import entries, is_secret, reader_of
from ._run._context import BlockingContext, Context, current_context
from ._run._jobs import thread_call
from ._run._prices import ModelUse
from ._run._scope import Scope, current_scope
from ._run._steps import note_input, run_step, run_tool
from ._threads import block, current_observer, setting
from ._values import _shown
from ._values._typed import Packer, Unpackable, Unpacker

if TYPE_CHECKING:
    from agents.run_state import RunState


def _check_shape(hook: Callable[..., Any], required: set[str], *optional: str) -> None:
    """An unknown parameter is refused too, since a replay would not do what it asks for."""
    if differing := set(inspect.signature(hook).parameters).difference(optional) ^ required:
        raise TypeError(f"{hook.__name__} differs in {sorted(differing)}")


# The SDK has no public hook that reaches every agent of a run, including handoffs, guardrails and MCP tools.
try:
    from agents.run_internal import run_loop, tool_execution
    from agents.tool import FunctionTool, _FunctionToolInvocationResult

    _original_get_model = vars(run_loop)["get_model"]
    _original_invoke = vars(tool_execution)["_invoke_function_tool_with_metadata"]
    _check_shape(_original_get_model, {"agent", "run_config"})
    _check_shape(_original_invoke, {"function_tool", "context", "arguments"}, "producer", "on_timed_return")
    _check_shape(_FunctionToolInvocationResult, {"output", "is_sdk_generated_error"})
    FunctionTool.__dataclass_fields__["_is_agent_tool"]
except (ImportError, KeyError, TypeError) as error:
    raise ImportError(
        f"MeshRunner cannot record this version of the SDK ({error!r}); run: pip install 'openai-agents>=0.28,<0.31'"
    ) from error

__all__ = ["MeshRunner"]

_TEXT = "response.output_text.delta"
_KEPT_EVENTS = (
    *("response.created", "response.output_item.added", "response.output_item.done"),
    *("response.completed", "response.incomplete", "response.failed", "error"),
)
_USAGE = TypeAdapter(Usage)


class MeshRunner:
    """Stands in for the SDK's `Runner`, and records model calls, tool calls and a session's reads and writes as steps.

        @mesh.agent
        async def support(question: str) -> str:
            return (await MeshRunner.run(triage, question)).final_output

    The other arguments are those of `Runner`. Outside a run, it records and asks nothing.
    """

    @classmethod
    async def run(
        cls, starting_agent: Agent[Any], input: Any, *, stream: bool = False, end_user: bool = False, **options: Any
    ) -> RunResult | RunResultStreaming:
        """Each call of a tool that `needs_approval` becomes a question. With `end_user`, the run's user may answer it.

        Readers of the run get each message when it is complete, or with `stream` as the model writes it.
        """
        while True:
            result: RunResult | RunResultStreaming
            if stream:
                result = cls.run_streamed(starting_agent, input, **options)
                async for _ in result.stream_events():
                    pass
            else:
                with _recording(options) as prepared:
                    result = await Runner.run(starting_agent, input, **prepared)
            if not result.interruptions or _context() is None:
                return result
            input = await cls.ask_for_approval(result, end_user=end_user)
            options.pop("context", None)  # The state has it, together with the approvals.

    @classmethod
    def run_sync(
        cls, starting_agent: Agent[Any], input: Any, *, stream: bool = False, end_user: bool = False, **options: Any
    ) -> RunResult | RunResultStreaming:
        """`run` for a plain `def` handler."""
        if (context := _context()) is None:
            return Runner.run_sync(starting_agent, input, **options)
        with thread_call(starting_agent.name, input):
            return block(
                context._execution.loop,
                lambda: cls.run(starting_agent, input, stream=stream, end_user=end_user, **options),
            )

    @classmethod
    def run_streamed(cls, starting_agent: Agent[Any], input: Any, **options: Any) -> RunResultStreaming:
        """Its text also reaches the run's readers. For its `interruptions`, use `ask_for_approval`."""
        with _recording(options) as prepared:
            return Runner.run_streamed(starting_agent, input, **prepared)

    @classmethod
    async def ask_for_approval(cls, result: RunResult | RunResultStreaming, *, end_user: bool = False) -> RunState[Any]:
        """Asks a person about each interruption, and returns the state to continue with."""
        if (context := _context()) is None:
            raise RuntimeError("this works only inside a run; call it from a function with @mesh.agent")
        state, calls = result.to_state(), result.interruptions
        answers = await context.sequence(
            context.ask(f"Allow {call.name} with {call.arguments}?", bool, end_user=end_user) for call in calls
        )
        for call, answer in zip(calls, answers, strict=True):
            if answer.value:
                state.approve(call)
            else:
                state.reject(call, rejection_message=answer.comment or "A person rejected this call.")
        return state


@dataclass(frozen=True)
class _Recording:
    """Keys come from the names of agents and the ids of calls, since the SDK's tasks may start in any order."""

    context: Context
    scope: Scope
    provider: object
    """That of the runs whose text is shown. The run of a guardrail has another."""


_current: ContextVar[_Recording | None] = ContextVar("meshnode_openai_agents", default=None)


def _context() -> Context | None:
    return current_context.get() if current_scope.get() else None


@contextlib.contextmanager
def _entered(recording: _Recording) -> Iterator[None]:
    with setting(current_scope, recording.scope), setting(_current, recording):
        yield


@contextlib.contextmanager
def _recording(options: dict[str, Any]) -> Iterator[dict[str, Any]]:
    if (context := _context()) is None:
        yield options
        return
    given, scope = options.get("run_config") or {}, context._scope()
    config = RunConfig(**given) if isinstance(given, dict) else given
    # A generator's chunks are what it yields.
    is_shown = _current.get() is None and not context._execution.handler.streaming
    recording = _Recording(context, scope.below(scope.key("agents")), config.model_provider if is_shown else None)
    session = {} if options.get("session") is None else {"session": _Session(options["session"], recording)}
    with _entered(recording):
        yield {**options, **session, "run_config": config}


class _Proxy:
    def __init__(self, inner: Any, recording: _Recording) -> None:
        self._inner, self._recording = inner, recording

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return type(self._inner)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    def _step(self, kind: str, name: str, body: Callable[[], Awaitable[Any]]) -> Awaitable[Any]:
        execution, scope = self._recording.context._execution, self._recording.scope
        return run_step(execution, scope, scope.key(f"{name}.{kind}"), {"kind": kind, "name": name[:128]}, body)


class _Session(_Proxy):
    """A replay must read what the first execution has read, and must not add its items again."""

    def __getattr__(self, name: str) -> Any:
        member = getattr(self._inner, name)
        if name not in ("get_items", "add_items", "pop_item", "clear_session"):
            return member

        @functools.wraps(member)
        async def recorded(*arguments: Any, **options: Any) -> Any:
            return await self._step("session", name, lambda: member(*arguments, **options))

        return recorded


class _Model(_Proxy):
    def __init__(self, inner: Any, recording: _Recording, agent: Agent[Any], config: RunConfig) -> None:
        super().__init__(inner, recording)
        self._agent = agent.name
        is_checked = agent.output_guardrails or config.output_guardrails
        is_text = agent.output_type in (None, str)
        self._is_shown = config.model_provider is recording.provider and is_text and not is_checked

    async def get_response(self, *arguments: Any, **options: Any) -> ModelResponse:
        async def body() -> dict[str, Any]:
            note_input(lambda: self._request(arguments, options))
            response: ModelResponse = await self._inner.get_response(*arguments, **options)
            self._count(response.usage)
            await self._show(Response.construct(output=response.output).output_text)
            return {
                "output": [_dump(item) for item in response.output],
                "usage": _USAGE.dump_python(response.usage, mode="json", warnings=False),
                **{name: getattr(response, name) for name in ("response_id", "request_id", "raw_usage")},
            }

        record = await self._step("model", self._agent, body)
        output, usage = Response.construct(output=record.pop("output")).output, record.pop("usage")
        return ModelResponse(output, _USAGE.validate_python(usage), **record)

    async def stream_response(self, *arguments: Any, **options: Any) -> AsyncIterator[Any]:
        """Events pass as they come, but the last waits for the record. A replay gets each text in one piece."""
        live: asyncio.Queue[Any] = asyncio.Queue()
        has_executed = False

        async def body() -> list[dict[str, Any]]:
            nonlocal has_executed
            has_executed = True
            note_input(lambda: self._request(arguments, options))
            kept: list[dict[str, Any]] = []
            async for event in self._inner.stream_response(*arguments, **options):
                if event.type == _TEXT:
                    await self._show(event.delta)
                if event.type == _TEXT and kept and kept[-1]["type"] == _TEXT:
                    kept[-1]["delta"] += event.delta
                elif event.type in (_TEXT, *_KEPT_EVENTS):
                    kept.append(_dump(event))
                if _is_last(event.type):
                    self._count(getattr(getattr(event, "response", None), "usage", None))
                else:
                    live.put_nowait(event)
            return kept

        step = asyncio.ensure_future(self._step("model", self._agent, body))
        step.add_done_callback(lambda _: live.put_nowait(None))
        try:
            while (event := await live.get()) is not None:
                yield event
            for record in step.result():
                if _is_last(record["type"]) or not has_executed:
                    yield _Event.construct(event=record).event
        finally:
            step.cancel()

    @staticmethod
    def _request(arguments: tuple[Any, ...], options: dict[str, Any]) -> Any:
        """What the model's client is given. The request that it makes of that is not visible here."""
        given = {**dict(zip(("system_instructions", "input"), arguments, strict=False)), **options}
        return _shown.of_model({"instructions": given.get("system_instructions"), "input": given.get("input")})

    async def _show(self, text: str) -> None:
        if text and self._is_shown:
            await self._recording.context.chunk(text)

    def _count(self, usage: Any) -> None:
        if usage is not None:
            name = getattr(self._inner, "model", None)
            model = name if isinstance(name, str) else None
            cached = getattr(usage.input_tokens_details, "cached_tokens", None) or 0
            use = ModelUse(model, usage.input_tokens or 0, usage.output_tokens or 0, cached)
            use.report(self._recording.context, use.listed_cost())


class _Event(openai.BaseModel):
    """Rebuilds an event without validation, as the client does: servers leave out fields that its types require."""

    event: ResponseStreamEvent


def _is_last(kind: str) -> bool:
    return kind in _KEPT_EVENTS[3:]


def _dump(model: Any) -> Any:
    return model.model_dump(mode="json", by_alias=True, exclude_unset=True, warnings=False)


@functools.wraps(_original_get_model)
def _get_model(agent: Agent[Any], run_config: RunConfig) -> Any:
    model, recording = _original_get_model(agent, run_config), _current.get()
    return model if recording is None else _Model(model, recording, agent, run_config)


@functools.wraps(_original_invoke)
async def _invoke_tool(**given: Any) -> Any:
    function_tool, context, arguments = given["function_tool"], given["context"], given["arguments"]
    invoke = functools.partial(_original_invoke, **given)
    if (recording := _current.get()) is None:
        return await invoke()
    scope, name = recording.scope, function_tool.name
    key = scope.key(f"{name}.{context.tool_call_id}")
    # An agent that is a tool may stop for an approval, so its own steps are recorded instead of its result.
    if function_tool._is_agent_tool:
        with _entered(replace(recording, scope=scope.below(key), provider=None)):
            return await invoke()
    fields, has_executed = _fields_of(context.context), False
    execution = recording.context._execution
    # A journal without an exact order has no place for a step's changes, so whole fields are part of the result there.
    carried = fields if current_observer.get() is None else {}

    async def body() -> dict[str, Any]:
        nonlocal has_executed
        has_executed, before = True, _packed(carried)
        with _entered(replace(recording, scope=recording.context._scope(), provider=None)):
            result = await invoke()
        changed = {
            name: value
            for name, value in _packed(carried).items()
            if (name, value) not in before.items() and not _has_secret(name, carried.get(name), scope.package)
        }
        # The model gets the text of an object, so that is enough of one that cannot be recorded.
        output = _packed({"output": result.output}).get("output", str(result.output))
        return {"output": output, "is_error": result.is_sdk_generated_error, "context": changed}

    record = await run_tool(execution, scope, key, name, arguments, body, {"context": context.context})
    if not has_executed:
        fields.update({name: Unpacker().unpack(value) for name, value in record["context"].items()})
    return _FunctionToolInvocationResult(Unpacker().unpack(record["output"]), record["is_error"])


def _fields_of(context: Any) -> dict[str, Any]:
    """Tools pass values on through the SDK's context object, so a replay must repeat what they have set."""
    if isinstance(context, Context | BlockingContext):
        return {}
    return context if isinstance(context, dict) else getattr(context, "__dict__", {})


def _has_secret(name: object, value: Any, package: str, depth: int = 16) -> bool:
    kind: type = type(value)
    if is_secret(name, value) or hasattr(kind, "get_secret_value"):
        return True
    read = reader_of(kind, package) if depth else None
    return read is not None and any(_has_secret(*each, package, depth - 1) for each in entries(read(value)))


def _packed(fields: dict[str, Any]) -> dict[str, Any]:
    """Those that can be recorded."""
    packed = {}
    for name, value in list(fields.items()):
        with contextlib.suppress(Unpackable, RecursionError):
            packed[name] = Packer().pack(value)
    return packed


vars(run_loop)["get_model"] = _get_model
vars(tool_execution)["_invoke_function_tool_with_metadata"] = _invoke_tool
