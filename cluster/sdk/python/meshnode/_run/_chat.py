"""`ctx.chat`: the node calls the model, and the worker executes the tools that the model asks for."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, TypedDict

from pydantic import PydanticUserError

from .._errors import InvalidInput, InvalidOutput, MeshError, from_wire
from .._network._connection import Frame
from .._state._files import View, current_view
from .._values import _json
from ._blocking import BlockingFile, BlockingMethods
from ._methods import Methods, RunFile
from ._round import Round
from ._scope import Scope
from ._steps import run_tool
from ._tools import tool_for

log = logging.getLogger("meshnode")

Prompt = str | Sequence[Mapping[str, Any]]
"""The user's text, or messages with `role` and `content`."""
_ROLES = ("system", "user", "assistant", "tool")
_EXCHANGES = 50
_REPAIRS_MAX = 2
_CUT_ARGUMENTS = "(cut off at the token limit)"


class ChatOptions(TypedDict, total=False):
    system: str | None
    tools: Iterable[Callable[..., Any]]
    strict_tools: bool
    history: bool | int
    steer: bool
    files: Iterable[RunFile | BlockingFile]
    stream: bool | None
    temperature: float | None
    max_tokens: int | None
    partial: bool
    max_turns: int
    reasoning_effort: str | None
    parameters: Mapping[str, Any] | None
    mcp: str | None
    tools_of: str | None


class Chat:
    """One call of `ctx.chat`. Creating it checks the arguments."""

    def __init__(
        self,
        context: Methods,
        blocking: BlockingMethods,
        model: str,
        prompt: Prompt,
        returns: Any,
        *,
        system: str | None = None,
        tools: Iterable[Callable[..., Any]] = (),
        strict_tools: bool = False,
        history: bool | int = False,
        steer: bool = False,
        files: Iterable[RunFile | BlockingFile] = (),
        stream: bool | None = None,
        temperature: float | None = None,
        max_tokens: int | None = None,
        partial: bool = False,
        max_turns: int = 10,
        reasoning_effort: str | None = None,
        parameters: Mapping[str, Any] | None = None,
        mcp: str | None = None,
        tools_of: str | None = None,
        **unknown: object,
    ) -> None:
        for name in unknown:
            raise TypeError(
                f"ctx.chat has no argument '{name}'; if it is the model's, pass parameters={{'{name}': ...}}"
            )
        if not isinstance(mcp, str | None) or mcp == "":
            raise TypeError(f'mcp names an agent that has MCP servers, as in mcp="support", not {mcp!r:.80}')
        if not isinstance(tools_of, str | None) or tools_of == "":
            raise TypeError(f'tools_of names an agent, as in tools_of="analyst", not {tools_of!r:.80}')
        if mcp and tools_of:
            raise ValueError("give either mcp or tools_of, which includes the agent's MCP tools")
        others = _parameters(parameters, reasoning_effort, temperature=temperature, max_tokens=max_tokens)
        self._lender: Frame = {"agent": tools_of, "all": True} if tools_of else {"agent": mcp} if mcp else {}
        """The fields that all its `mcp` frames have."""
        self._servers: dict[str, str] = {}
        self._ordered: set[str] = set()
        """The node's tools that use the workspace. Their calls take turns, in the order of the reply."""
        self._turn = asyncio.Lock()
        self._shares_files = False
        self._has_old_files = False
        """The node's tools may have changed the workspace since the worker last got it."""
        if not isinstance(model, str) or not model:
            raise TypeError('the first argument names a model: await ctx.chat("small", "Hello")')
        if not isinstance(system, str | None):
            raise TypeError(f"system is a string, not {type(system).__name__}")
        for name, count, least in (("history", history, 0), ("max_tokens", max_tokens, 1), ("max_turns", max_turns, 1)):
            if (count, name) != (None, "max_tokens") and not (isinstance(count, int) and least <= count < 1 << 31):
                raise ValueError(f"{name} is a whole number of at least {least}, not {count!r}")
        if temperature is not None and not (isinstance(temperature, int | float) and 0 <= temperature < math.inf):
            raise ValueError(f"temperature is a number that is not negative, not {temperature!r}")
        if steer and not history:
            raise ValueError("steer=True needs history, since a steering message belongs to the session")
        if callable(tools):
            raise TypeError("tools is a list of functions, as in tools=[lookup]")
        self._context, self._blocking, self._max_turns = context, blocking, max_turns
        listed = [tool_for(function) for function in tools]
        self._tools = {tool.name: tool for tool in listed}
        if len(self._tools) < len(listed):
            raise ValueError(f"two tools have the same name: {', '.join(tool.name for tool in listed)}")
        self._format = None if returns is str else _Format(returns)
        given = _messages(prompt)
        _attach(files, given, context)
        instructions = [system] if system else []
        while given and given[0]["role"] == "system":
            instructions.append(given.pop(0)["content"])
        instructions += [self._format.instruction] if self._format else []
        self._messages = [{"role": "system", "content": "\n\n".join(instructions)}] if instructions else []
        self._messages += given
        self._call_ids = {"", *(message.get("tool_call_id") for message in given)}
        self._sent = 0
        """How many of the messages the node has."""
        fields = {
            "model": model,
            "tools": [tool.description | ({"strict": True} if strict_tools else {}) for tool in listed] or None,
            "schema": self._format and self._format.schema,
            "history": _EXCHANGES if history is True else history or None,
            "history_blocks": history is True or None,
            "steer": bool(steer) or None,
            "tools_of": tools_of,
            "recall": True,
            # A generator's chunks are what it yields.
            "stream": returns is str and not context._execution.handler.streaming if stream is None else bool(stream),
            "temperature": temperature,
            "max_tokens": max_tokens,
            "partial": bool(partial) or None,
            "parameters": others or None,
            # The second part counts only for changed code, which may have put another call in this one's place.
            "digest": f"chat.{_json.digest((given,), {})}",
        }
        self._fields: Frame = {name: value for name, value in fields.items() if value is not None}
        self._fields |= context._identity.earlier_digests(
            str(fields["digest"]), lambda old: f"chat.{_json.digest((given,), {}, rewrite=old)}"
        )

    async def run(self, scope: Scope) -> Any:
        if self._lender:
            await self._add_node_tools(scope.key("tools"))
        try:
            answer = await self._converse(scope)
        except Exception:
            if self._has_old_files:
                with contextlib.suppress(MeshError):
                    await self._exchange_files(scope)
            raise
        if self._has_old_files:
            await self._exchange_files(scope)
        return answer

    async def _converse(self, scope: Scope) -> Any:
        turns = repairs = 0
        while True:
            reply = await self._ask(step := scope.key("model"))
            calls = self._with_unique_ids(reply.get("calls") or [])
            message = {"content": reply["text"], "tool_calls": calls or None, "reasoning": reply.get("reasoning")}
            self._messages.append({"role": "assistant", **{k: v for k, v in message.items() if v is not None}})
            if calls:
                if (turns := turns + 1) == self._max_turns:
                    hint = "raise max_turns, or tell the model in `system` when to answer"
                    raise MeshError("max_iterations", f"the model still called tools after {turns} turns", hint=hint)
                is_own = [not (reply.get("recall") and call["name"] == "recall") for call in calls]
                await self._execute({index: call for index, call in enumerate(calls) if is_own[index]}, step, scope)
                self._context._execution.awaits.check()
                continue
            try:
                return reply["text"] if self._format is None else self._format.parse(reply["text"])
            except InvalidOutput as error:
                if (repairs := repairs + 1) > _REPAIRS_MAX:
                    error.hint = "simplify the type, or use a stronger model"
                    self._context._execution.failed(step, error)
                    raise
                correction = f"{error.message}. Answer again, with only JSON that matches the schema."
                self._messages.append({"role": "user", "content": correction})

    async def _execute(self, calls: Mapping[int, Frame], step: str, scope: Scope) -> None:
        """Executes calls of the model's step, which are given by their positions in its reply."""
        if self._shares_files:
            await self._prepare_files({call["name"] for call in calls.values()}, scope)
        round = Round(self._context._execution.order, step)
        self._messages += await asyncio.gather(
            *(self._result_of(call, scope, scope.key(call["name"]), round, index) for index, call in calls.items())
        )
        round.check()

    async def _ask(self, key: str) -> Frame:
        messages = _json.encode_lossy(self._messages[self._sent :], "the conversation", InvalidInput)
        reply: Frame = await self._request("chat", key, self._fields, "messages", messages)
        self._sent, self._fields = len(self._messages), self._fields | {"after": key}
        return reply

    async def _request(self, kind: str, key: str, fields: Frame, *value: Any) -> Any:
        answer = await self._context._execution.request(kind, key, fields, *value)
        if answer.get("error"):
            raise self._context._execution.failed(key, from_wire(answer["error"]))
        return answer["value"]

    async def _add_node_tools(self, key: str) -> None:
        listing = await self._request("mcp", key, self._lender)
        if "all" not in self._lender:
            listing = {"tools": listing}
        for tool in listing["tools"]:
            if (name := tool["name"]) in self._tools:
                raise ValueError(f"the agent '{self._lender['agent']}' also has a tool '{name}'; rename the function")
            self._servers[name] = tool["server"]
            if tool.pop("ordered", False):
                self._ordered.add(name)
            self._fields.setdefault("tools", []).append(tool)
        if instructions := listing.get("instructions"):
            given = [self._messages.pop(0)["content"]] if self._messages[0]["role"] == "system" else []
            self._messages.insert(0, {"role": "system", "content": "\n\n".join([*given, instructions])})
        self._shares_files = bool(listing.get("workspace")) and self._context._execution.files.can_join_workspace

    @property
    def _view(self) -> View:
        return current_view.get(None) or View(self._context._execution.files)

    async def _prepare_files(self, called: set[str], scope: Scope) -> None:
        """Lets the node's tools see what the worker has written, and the worker's tools what the node's have."""
        uses_workspace, view = not called.isdisjoint(self._ordered), self._view
        if (uses_workspace and view.files.pending(view)) or (
            self._has_old_files and not called.isdisjoint(self._tools)
        ):
            await self._exchange_files(scope)
        self._has_old_files |= uses_workspace

    async def _exchange_files(self, scope: Scope) -> None:
        view, key = self._view, scope.key("files")
        writes = view.files.pending(view)
        applied = await self._request("mcp", key, {**self._lender, "files": writes})
        self._has_old_files = False
        # The recorded step may have got fewer writes, since a step beside the chat held some back.
        if isinstance(applied, list):
            writes = {path: writes[path] for path in applied if path in writes}
        view.files.follow_workspace(key, writes, view)

    async def _result_of(self, call: Frame, scope: Scope, key: str, round: Round, index: int) -> Frame:
        """The model is told of a tool's error, so that it can try something else."""
        name, execution = call["name"], self._context._execution
        serves = {"step": round.step, "index": index}

        async def body() -> str:
            if name not in self._tools:
                names = ", ".join([*self._tools, *self._servers]) or "none"
                raise InvalidInput(f"there is no tool '{name[:64]}'; the tools are {names}")
            if call["arguments"] == _CUT_ARGUMENTS:
                message = f"the call of {name} was cut off at the token limit, and was not executed"
                raise MeshError("model_truncated", message, hint="make the call shorter")
            try:
                return await self._tools[name].call(call["arguments"], self._context, self._blocking)
            except Exception as error:
                trace = None if isinstance(error, MeshError) else error
                log.warning("the tool %s failed in run %s: %s", name, self._context._identity.id, error, exc_info=trace)
                raise

        try:
            if name in self._servers:
                async with self._turn if name in self._ordered else contextlib.nullcontext():
                    if name in self._ordered:
                        round.check_order(key)
                    text = await self._request(
                        "mcp", key, {**self._lender, "server": self._servers[name], "call": call, "serves": serves}
                    )
            else:
                data = self._tools[name].data if name in self._tools else None
                text = await run_tool(execution, scope, key, name, call["arguments"], body, data, serves)
        except Exception as error:
            round.note(error, is_ordered=name in self._ordered)
            text = f"Error: {error if isinstance(error, MeshError) else f'{type(error).__name__}: {error}'}"
        return {"role": "tool", "content": text, "tool_call_id": call["id"], "name": name}

    def _with_unique_ids(self, calls: list[Frame]) -> list[Frame]:
        """Providers repeat or omit the ids of calls, and refuse a conversation in which they do."""
        for index, call in enumerate(calls):
            if call["id"] in self._call_ids:
                call["id"] = f"call_{len(self._messages)}_{index}"
            self._call_ids.add(call["id"])
        return calls


class _Format:
    """The type of an answer. Providers want an object, so any other value stands in a field `value`."""

    def __init__(self, returns: Any) -> None:
        try:
            self._adapter = _json.adapter_for(returns)
            schema = self._adapter.json_schema() if self._adapter else {}
        except PydanticUserError as error:
            raise TypeError(f"`returns` has no JSON Schema: {str(error).splitlines()[0]}") from error
        definitions = {"$defs": schema.pop("$defs")} if "$defs" in schema else {}
        self._is_wrapped = schema.get("type") != "object"
        if self._is_wrapped:
            schema = {"type": "object", "properties": {"value": schema}, "required": ["value"]}
        self.schema = schema | definitions
        self.instruction = f"Your final answer is only JSON that matches this schema:\n{json.dumps(self.schema)}"

    def parse(self, text: str) -> Any:
        value = _json_in(text)
        if self._is_wrapped and isinstance(value, dict) and list(value) == ["value"]:
            value = value["value"]
        what = f"the model's answer {value!r:.80}" if isinstance(value, str) else "the model's answer"
        return _json.convert(value, self._adapter, what, InvalidOutput)


def _parameters(given: Mapping[str, Any] | None, reasoning_effort: str | None, **named: object) -> Frame:
    """A copy as JSON. `named` are the arguments that have fields of their own in the frame."""
    if not isinstance(given, Mapping | None):
        raise TypeError(f'parameters is a dict, as in parameters={{"top_p": 0.9}}, not {given!r:.80}')
    effort = {} if reasoning_effort is None else {"reasoning_effort": reasoning_effort}
    for name in given or ():
        if name in ("model", "messages", "tools", "n", "api_key"):
            raise ValueError(f"'{name}' cannot be set as a parameter")
        if name in effort or named.get(name) is not None:
            raise ValueError(f"'{name}' is given both as an argument and in parameters")
    copied: Frame = json.loads(json.dumps({**(given or {}), **effort}, allow_nan=False))
    return copied


def _json_in(text: str) -> Any:
    """Models put prose and code fences around JSON. A text without any may still be the value, as for a `Literal`."""
    for part in (text, *(text[text.find(first) : text.rfind(last) + 1] for first, last in ("{}", "[]"))):
        with contextlib.suppress(ValueError):
            return _json.decode(part)
    return text.strip()


def _messages(prompt: Prompt) -> list[Frame]:
    if isinstance(prompt, str):
        return [{"role": "user", "content": prompt}]
    if not isinstance(prompt, Sequence) or isinstance(prompt, bytes) or not prompt:
        raise TypeError(f"a prompt is a string, or a list of messages that is not empty, not {prompt!r:.80}")
    return [_message(each) for each in prompt]


def _message(given: Any) -> Frame:
    """From OpenAI's form, or that of `ctx.history`."""
    if not isinstance(given, Mapping) or (role := given.get("role")) not in (*_ROLES, "developer"):
        raise TypeError(f"a message is a dict whose role is one of {', '.join(_ROLES)}, not {given!r:.80}")
    content = given.get("content", None if role == "assistant" else given)
    if isinstance(content, list) and all(isinstance(part, Mapping) and "text" in part for part in content):
        content = "\n".join(part["text"] for part in content)
    if not isinstance(content, str | None):
        raise TypeError(f"a message's content is text, not {content!r:.80}; pass files as files=ctx.files")
    message = {"role": "system" if role == "developer" else role, "content": content or ""}
    if calls := given.get("tool_calls"):
        message["tool_calls"] = [{"id": call.get("id", ""), **call.get("function", call)} for call in calls]
    return message | {name: given[name] for name in ("tool_call_id", "name") if given.get(name) is not None}


def _attach(files: Iterable[RunFile | BlockingFile], messages: list[Frame], context: Methods) -> None:
    """The node has the bytes, so the last user's message only names them."""
    own = [each._file if isinstance(each, BlockingFile) else each for each in files]
    positions = [index for index, file in enumerate(context.files) if any(file is each for each in own)]
    question = next((each for each in reversed(messages) if each["role"] == "user"), None)
    if len(positions) < len(own) or (own and question is None):
        raise ValueError("files are elements of ctx.files, each once, and go with a user's message")
    if question is not None and positions:
        question["attach"] = positions
