"""Checks JSON against the types of the official SDKs. It runs in a virtual environment that has them.

Standard input is a list of [NAME, VALUE], with a name from `CHECKS`. It prints one line for each value that is wrong.
"""

import base64
import collections.abc
import json
import sys
import types
import typing
from collections.abc import Callable
from typing import Any

import pydantic
import typing_extensions
from anthropic.types import RawMessageStreamEvent
from anthropic.types.message_create_params import MessageCreateParamsStreaming
from google.genai import types as genai
from openai.types.chat import ChatCompletionChunk
from openai.types.chat.completion_create_params import CompletionCreateParamsStreaming
from openai.types.responses import ResponseStreamEvent
from openai.types.responses.response_create_params import ResponseCreateParamsStreaming


def check(value: Any, kind: Any, path: str = "body") -> None:
    """Request types are TypedDicts. Pydantic would ignore their unknown keys, and not look into an Iterable."""
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin in (typing.Annotated, typing.Required, typing.NotRequired):
        check(value, arguments[0], path)
    elif isinstance(kind, typing_extensions.TypeAliasType):
        check(value, kind.__value__, path)
    elif origin in (typing.Union, types.UnionType):
        errors = []
        for option in arguments:
            try:
                return check(value, option, path)
            except ValueError as error:
                errors.append(str(error))
        raise ValueError(max(errors, key=lambda error: len(error.split(":")[0])))
    elif typing_extensions.is_typeddict(kind) and isinstance(value, dict):
        fields = typing_extensions.get_type_hints(kind, include_extras=True)
        required = {name for name, field in fields.items() if typing.get_origin(field) is typing.Required}
        if wrong := (value.keys() - fields.keys()) | (required - value.keys()):
            raise ValueError(f"{path}: {sorted(wrong)} unknown or missing in {kind.__name__}")
        for name, member in value.items():
            check(member, fields[name], f"{path}.{name}")
    elif origin in (list, collections.abc.Iterable, collections.abc.Sequence) and isinstance(value, list):
        for index, element in enumerate(value):
            check(element, arguments[0], f"{path}[{index}]")
    elif not is_plain(value, kind):
        raise ValueError(f"{path}: {str(value)[:80]} is not {kind}")


def is_plain(value: Any, kind: Any) -> bool:
    origin = typing.get_origin(kind)
    if origin is typing.Literal:
        return value in typing.get_args(kind)
    if kind is float:
        return isinstance(value, int | float)
    return kind is object or type(value) is (origin or kind)


def check_gemini(body: Any) -> None:
    """google-genai has no types for the OpenAI-compatible endpoint. Tools, calls and files must fit its native ones."""
    for tool in body.get("tools", []):
        function = dict(tool["function"])
        genai.FunctionDeclaration(parameters=genai.Schema(**function.pop("parameters")), **function)
    for message in body["messages"]:
        for call in message.get("tool_calls", []):
            function = {"name": call["function"]["name"], "args": json.loads(call["function"]["arguments"])}
            genai.Part.model_validate_json(
                json.dumps({"function_call": function, **call.pop("extra_content")["google"]})
            )
        for part in message["content"] if isinstance(message["content"], list) else []:
            if part["type"] == "image_url":
                media_type, data = part["image_url"]["url"].removeprefix("data:").split(";base64,")
                genai.Part.from_bytes(data=base64.b64decode(data, validate=True), mime_type=media_type)
    check(body, CompletionCreateParamsStreaming)


CHECKS: dict[str, Callable[[Any], object]] = {
    "chat": lambda body: check(body, CompletionCreateParamsStreaming),
    "responses": lambda body: check(body, ResponseCreateParamsStreaming),
    "claude": lambda body: check(body, MessageCreateParamsStreaming),
    "gemini": check_gemini,
    "chat event": ChatCompletionChunk.model_validate,
    "gemini event": ChatCompletionChunk.model_validate,
    "responses event": pydantic.TypeAdapter(ResponseStreamEvent).validate_python,
    "claude event": pydantic.TypeAdapter(RawMessageStreamEvent).validate_python,
}

if __name__ == "__main__":
    for name, value in json.load(sys.stdin):
        try:
            CHECKS[name](value)
        except ValueError as error:
            print(f"{name}: {' '.join(str(error).split())[:600]}")
