"""The interrupts of LangChain's `HumanInTheLoopMiddleware`, as questions that take a yes or a no."""

from __future__ import annotations

import json
from typing import Any, NamedTuple

_DEFAULT_DESCRIPTION = "Tool execution requires approval\n"
_REQUIRED = {"edit": ["edited_action"], "respond": ["message"]}


class Approval(NamedTuple):
    prompt: str
    schema: dict[str, Any]
    """A boolean, or the middleware's own form of an answer."""
    batch_size: int | None
    """None if the middleware asks about each call separately."""

    def response(self, answer: Any, comment: str | None) -> Any:
        if not isinstance(answer, bool):
            return answer
        decision = {"type": "approve"} if answer else {"type": "reject", **({"message": comment} if comment else {})}
        return decision if self.batch_size is None else {"decisions": [decision] * self.batch_size}


def approval_in(value: Any, schema: dict[str, Any]) -> Approval | None:
    """None for any other interrupt."""
    try:
        if value.get("type") == "tool_approval" and "tool_call_id" in value:
            allowed = [kind for kind in ("approve", "reject") if f'"const": "{kind}"' in json.dumps(schema)]
            return Approval(_prompt(value), _or_boolean(schema, allowed), None) if allowed else None
        calls, choices = value["action_requests"], [each["allowed_decisions"] for each in value["review_configs"]]
        allowed = [kind for kind in choices[0] if all(kind in each for each in choices)]
        schema = _batch_schema(len(calls), sorted({kind for each in choices for kind in each}))
        return Approval("\n".join(map(_prompt, calls)), _or_boolean(schema, allowed), len(calls))
    except (AttributeError, LookupError, TypeError):
        return None


def _prompt(call: dict[str, Any]) -> str:
    question = f"Allow {call['name']} with {json.dumps(call['args'], ensure_ascii=False)}?"
    description = call.get("description") or _DEFAULT_DESCRIPTION
    return question if description.startswith(_DEFAULT_DESCRIPTION) else f"{question} {description}"


def _batch_schema(size: int, kinds: list[str]) -> dict[str, Any]:
    forms = [
        {"type": "object", "properties": {"type": {"const": kind}}, "required": ["type", *_REQUIRED.get(kind, ())]}
        for kind in kinds
    ]
    decisions = {"type": "array", "items": {"anyOf": forms}, "minItems": size, "maxItems": size}
    return {"type": "object", "properties": {"decisions": decisions}, "required": ["decisions"]}


def _or_boolean(schema: dict[str, Any], allowed: list[str]) -> dict[str, Any]:
    if not (values := [kind == "approve" for kind in ("approve", "reject") if kind in allowed]):
        return schema
    own = dict(schema)
    definitions = {"$defs": own.pop("$defs")} if "$defs" in own else {}
    return {"anyOf": [{"type": "boolean", "enum": values}, own], **definitions}
