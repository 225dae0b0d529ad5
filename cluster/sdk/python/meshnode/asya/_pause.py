"""`x-pause`: asks a person, and merges the answer into the payload."""

from __future__ import annotations

import copy
import json
import os
from typing import Any, Literal

from pydantic import BaseModel, Field

from .._run._context import Context
from ._envelope import Envelope, set_at_pointer

_HEADER = "x-asya-pause"


class _Input(BaseModel):
    name: str
    type: Literal["string", "boolean", "integer", "number", "array", "object"] | None = None
    prompt: str | None = None
    label: str | None = None
    payload_key: str | None = None
    required: bool = True
    default: Any = None
    options: list[Any] | None = None

    def json_schema(self) -> dict[str, Any]:
        schema: dict[str, Any] = {"type": self.type, "description": self.prompt or self.label, "default": self.default}
        if self.options:
            schema.update({"items": {"enum": self.options}} if self.type == "array" else {"enum": self.options})
        return {word: value for word, value in schema.items() if value is not None}


class _Form(BaseModel):
    prompt: str = "The run is paused."
    fields: list[_Input] = Field(default_factory=list)

    def json_schema(self) -> dict[str, Any]:
        required = [field.name for field in self.fields if field.required and field.default is None]
        properties = {field.name: field.json_schema() for field in self.fields}
        return {"type": "object", "properties": properties, "required": required}


async def pause(ctx: Context, envelope: Envelope) -> Envelope:
    payload = copy.deepcopy(envelope.payload)
    if not isinstance(payload, dict):
        raise TypeError(f"x-pause needs a payload that is an object, not {type(payload).__name__}")
    in_payload = payload.pop("_pause_metadata", None)
    form = _Form.model_validate(
        envelope.json_header(_HEADER) or in_payload or json.loads(os.environ.get("ASYA_PAUSE_METADATA") or "{}")
    )
    answer = await ctx.ask_human(form.prompt, form.json_schema())
    for field in form.fields:
        if field.name in answer or field.default is not None:
            set_at_pointer(payload, field.payload_key or f"/{field.name}", answer.get(field.name, field.default))
    if not form.fields:
        _merge(payload, answer, is_deep=os.environ.get("ASYA_RESUME_MERGE_MODE") == "deep")
    return envelope.without_header(_HEADER).sent_to(envelope.route.next).replace(payload=payload)


def _merge(payload: dict[str, Any], answer: dict[str, Any], is_deep: bool) -> None:
    for name, value in answer.items():
        if is_deep and isinstance(value, dict) and isinstance(payload.get(name), dict):
            _merge(payload[name], value, is_deep)
        else:
            payload[name] = value
