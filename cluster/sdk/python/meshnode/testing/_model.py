"""The fake node's model, which answers from a script."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from .._errors import MeshError
from .._network._connection import Frame
from .._values import _json


class ToolCall:
    """A reply in which the model calls a tool: `ToolCall("refund", order=7)`. A list of them is one reply."""

    def __init__(self, name: str, /, **arguments: Any) -> None:
        self.name, self.arguments = name, arguments


@dataclass(frozen=True)
class ChatRequest:
    """What a model has received. `messages` include the session's, and `tools` are names."""

    model: str
    messages: list[dict[str, Any]]
    tools: list[str]


Replies = Sequence[Any] | Callable[[ChatRequest], Any]
"""In order, or a function that makes each. A reply is text, tool calls, a `MeshError`, or a value to send as JSON."""


class FakeModel:
    def __init__(self, replies: Replies) -> None:
        if isinstance(replies, str) or not (callable(replies) or isinstance(replies, Sequence)):
            raise TypeError(f'replies are a list or a function, as in replies=["Hello"], not {replies!r}')
        self._replies = replies
        self.requests: list[ChatRequest] = []
        self._positions: dict[tuple[str, str], int] = {}

    def answer(self, run: str, frame: Frame, earlier: list[Frame]) -> Frame:
        """The step's outcome and usage. After a crash, a step gets the same reply. A word counts as a token."""
        given = frame["messages"]
        start = int(given[0]["role"] == "system")
        tools = [tool["name"] for tool in frame.get("tools", ())]
        self.requests.append(request := ChatRequest(frame["model"], given[:start] + earlier + given[start:], tools))
        reply = self._reply(request, self._positions.setdefault((run, frame["key"]), len(self._positions)))
        if isinstance(reply, MeshError):
            return {"error": {"code": reply.code, "message": reply.message, "hint": reply.hint}}
        calls = reply if isinstance(reply, list | tuple) and reply else [reply]
        value: Frame = {"provider": "fake", "model": request.model, "text": ""}
        if all(isinstance(call, ToolCall) for call in calls):
            value["calls"] = [{"id": "", "name": call.name, "arguments": as_text(call.arguments)} for call in calls]
        else:
            value["text"] = as_text(reply)
        words = sum(len(message["content"].split()) for message in request.messages)
        return {"value": value, "usage": {"tokens_in": words, "tokens_out": len(value["text"].split()) or len(calls)}}

    def _reply(self, request: ChatRequest, position: int) -> Any:
        if not callable(self._replies) and position >= len(self._replies):
            message = f"the agent makes model call {position + 1}, and the test has {len(self._replies)} replies"
            return MeshError("model_not_found", message, hint="give more to FakeNode(mesh, replies=[...])")
        reply = self._replies if callable(self._replies) else self._replies[position]
        try:
            return reply(request) if callable(reply) else reply
        except Exception as error:
            return error if isinstance(error, MeshError) else MeshError("model_request_rejected", repr(error))


def as_text(value: Any) -> str:
    return value if isinstance(value, str) else _json.encode(value).decode()
