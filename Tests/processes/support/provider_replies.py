"""Streamed replies of hosted models, with reasoning and signatures, written from the types of the official SDKs.

Tests/integration/test_providers.py checks them against those types.
"""

import json
from typing import Any

from scripted import Status

Event = dict[str, Any]
ARGUMENTS = '{"order": 7}'
SIGNATURE = "c2lnbmVk"


def stream(events: list[Event]) -> list[Status]:
    """A reply for `ScriptedServer`."""
    body = "".join(f"data: {json.dumps(event)}\n\n" for event in events)
    return [Status(200, body, {"Content-Type": "text/event-stream"})]


def refusal(message: str, **fields: str) -> list[Status]:
    return [Status(400, {"error": {"message": message, "type": "invalid_request_error", **fields}})]


NEEDS_RESPONSES = refusal(
    "Function tools with reasoning_effort are not supported for this model in /v1/chat/completions. "
    "To use function tools, use /v1/responses or set reasoning_effort to 'none'.",
    param="reasoning_effort",
)


def completion(*deltas: Event, finish: str = "stop") -> list[Event]:
    base = {"id": "c", "object": "chat.completion.chunk", "created": 1, "model": "m"}
    choices = [{"index": 0, "delta": delta, "finish_reason": None} for delta in deltas]
    choices.append({"index": 0, "delta": {}, "finish_reason": finish})
    return [{**base, "choices": [choice]} for choice in choices]


def call_delta(**fields: Any) -> Event:
    function = {"name": "lookup", "arguments": ARGUMENTS}
    return {"tool_calls": [{"index": 0, "id": "call_1", "type": "function", "function": function, **fields}]}


def chat(text: str | None) -> list[Event]:
    """Chat completions. Like the functions below, it answers with the text, or calls `lookup` if there is none."""
    return completion({"content": text}) if text else completion(call_delta(), finish="tool_calls")


def gemini(text: str | None) -> list[Event]:
    return chat(text) if text else completion(call_delta(extra_content={"google": {"thought_signature": SIGNATURE}}))


def claude(text: str | None, stop: str | None = None) -> list[Event]:
    thinking = [
        {"type": "thinking", "thinking": "", "signature": ""},
        {"type": "thinking_delta", "thinking": "Let me see."},
        {"type": "signature_delta", "signature": SIGNATURE},
    ]
    answer: list[Event] = [{"type": "text", "text": ""}, {"type": "text_delta", "text": text}]
    call: list[Event] = [
        {"type": "tool_use", "id": "toolu_1", "name": "lookup", "input": {}},
        {"type": "input_json_delta", "partial_json": ARGUMENTS},
    ]
    usage = {"input_tokens": 10, "output_tokens": 1, "cache_read_input_tokens": 1000, "cache_creation_input_tokens": 80}
    message = {"id": "msg_1", "type": "message", "role": "assistant", "model": "m", "content": [], "usage": usage}
    events: list[Event] = [{"type": "message_start", "message": message}]
    for index, (start, *deltas) in enumerate([thinking, answer if text else call]):
        events.append({"type": "content_block_start", "index": index, "content_block": start})
        events += [{"type": "content_block_delta", "index": index, "delta": delta} for delta in deltas]
        events.append({"type": "content_block_stop", "index": index})
    end = {"stop_reason": stop or ("end_turn" if text else "tool_use")}
    used = {"output_tokens": 20, "output_tokens_details": {"thinking_tokens": 15}}
    return [*events, {"type": "message_delta", "delta": end, "usage": used}, {"type": "message_stop"}]


def responses(text: str | None) -> list[Event]:
    summary = [{"type": "summary_text", "text": "Let me see."}]
    reasoning = {"type": "reasoning", "id": "rs_1", "summary": summary, "encrypted_content": SIGNATURE}
    item: Event = {"type": "function_call", "id": "fc_1", "call_id": "call_1", "name": "lookup", "arguments": ARGUMENTS}
    delta: Event = {"type": "response.function_call_arguments.delta", "delta": ARGUMENTS}
    if text:
        item = {"type": "message", "id": "msg_1", "role": "assistant", "status": "completed", "phase": "final_answer"}
        item["content"] = [{"type": "output_text", "text": text, "annotations": []}]
        delta = {"type": "response.output_text.delta", "delta": text, "content_index": 0, "logprobs": []}
    usage: Event = {"input_tokens": 100, "output_tokens": 20, "total_tokens": 120}
    usage["input_tokens_details"] = {"cached_tokens": 60, "cache_write_tokens": 0}
    usage["output_tokens_details"] = {"reasoning_tokens": 15}
    response = {"id": "resp_1", "object": "response", "created_at": 1, "model": "m", "status": "completed"}
    response |= {"output": [reasoning, item], "usage": usage}
    response |= {"parallel_tool_calls": True, "tool_choice": "auto", "tools": []}
    thought = {"type": "response.reasoning_summary_text.delta", "delta": "Let me see.", "summary_index": 0}
    events: list[Event] = [
        {"type": "response.output_item.added", "output_index": 0, "item": {**reasoning, "encrypted_content": "c2"}},
        {**thought, "output_index": 0, "item_id": "rs_1"},
        {"type": "response.output_item.done", "output_index": 0, "item": reasoning},
        {**delta, "output_index": 1, "item_id": item["id"]},
        {"type": "response.output_item.done", "output_index": 1, "item": item},
        {"type": "response.completed", "response": response},
    ]
    return [{**event, "sequence_number": number} for number, event in enumerate(events)]
