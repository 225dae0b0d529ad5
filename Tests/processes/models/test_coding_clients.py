"""Clients that manage their own conversation with a served model: their tools, its reasoning, and an overflow."""

import json
import threading
import unittest
from typing import Any

import openai
from openai.types.chat import ChatCompletion
from openai.types.responses import Response

from chat_support import CITY, IGNORED, OSLO, WEATHER, ChatCase, checked, deltas, sent, user
from scripted import Call, Status, echo
from scripted_serving import ScriptedServingCase, offered, overflow, thought, tokens_of

FUNCTION = {"type": "function", **WEATHER}
GRAMMAR = {"syntax": "regex", "definition": r"\*\*\* .*"}
PATCH = {"type": "custom", "name": "patch", "description": "Edits files.", "format": {"type": "grammar", **GRAMMAR}}
CHAT_PATCH = {"type": "custom", "custom": {"name": "patch", "format": {"type": "grammar", "grammar": GRAMMAR}}}
TEXT = '*** a "b"\n+größer\\'
SEARCH = {"type": "tool_search", "execution": "client", "description": "Finds tools.", "parameters": CITY}


def namespace(name: str, *tools: Any) -> dict[str, Any]:
    return {"type": "namespace", "name": name, "description": f"Of {name}.", "tools": list(tools)}


def result(item: Any, kind: str = "function_call_output", **fields: Any) -> dict[str, Any]:
    return {"type": kind, "call_id": item.call_id, **fields}


def rounds(count: int) -> list[Any]:
    items: list[Any] = [user("Read the files.")]
    for number in range(count):
        items.append({"type": "function_call", "call_id": f"c{number}", "name": "weather", "arguments": "{}"})
        items.append({"type": "function_call_output", "call_id": f"c{number}", "output": f"{number} " + "word " * 800})
    return items


class Served(ScriptedServingCase):
    def events(self, input: Any = "hi", **options: Any) -> list[Any]:
        events = list(checked(self.client.responses.create(model="m", input=input, stream=True, **options)))
        self.assertEqual([event.sequence_number for event in events], list(range(len(events))))
        done = [(event.output_index, event.item) for event in events if event.type == "response.output_item.done"]
        self.assertEqual(done, list(enumerate(events[-1].response.output)))
        return events

    def test_each_kind_of_tool_is_a_function_for_the_engine_and_its_own_kind_for_the_client(self) -> None:
        operation = {"type": "create_file", "path": "a", "diff": "+b"}
        calls = [
            OSLO,
            Call("mcp__sky__weather", {"city": "Rome"}),
            Call("patch", {"input": TEXT}),
            Call("shell", {"commands": ["ls"]}),
            Call("local_shell", {"command": ["pwd"]}),
            Call("apply_patch", operation),
        ]
        engine = self.serve("m", calls, ["Done."])
        tools = [FUNCTION, namespace("mcp__sky", FUNCTION), PATCH]
        tools += [{"type": kind} for kind in ("shell", "local_shell", "apply_patch", "web_search")]
        events = self.events(tools=tools)
        shown = offered(engine.requests[0])
        self.assertEqual(list(shown), [call.name for call in calls])
        self.assertIn("Of mcp__sky.", shown["mcp__sky__weather"]["description"])
        self.assertIn(GRAMMAR["definition"], shown["patch"]["description"])
        response = events[-1].response
        plain, grouped, patch, shell, local, edit = response.output
        self.assertEqual((plain.name, plain.namespace), ("weather", None))
        self.assertEqual((grouped.name, grouped.namespace), ("weather", "mcp__sky"))
        self.assertEqual((patch.type, patch.input), ("custom_tool_call", TEXT))
        self.assertIn(TEXT, [each.delta for each in events if each.type == "response.custom_tool_call_input.delta"])
        self.assertEqual((shell.action.commands, local.action.command), (["ls"], ["pwd"]))
        self.assertEqual(edit.operation.to_dict(), operation)
        self.assertEqual(self.client.responses.retrieve(response.id).output, response.output)

        ended = {"stdout": "a.txt", "stderr": "", "outcome": {"type": "exit", "exit_code": 0}}
        results = [
            result(plain, output="rain"),
            result(grouped, output="sun"),
            result(patch, "custom_tool_call_output", output="patched"),
            result(patch, "custom_tool_call_output", output="and saved"),
            result(shell, "shell_call_output", output=[ended]),
            {"type": "local_shell_call_output", "id": local.call_id, "output": "/home"},
            result(edit, "apply_patch_call_output", status="failed", output="exists"),
        ]
        self.events([user("hi"), *(item.to_dict() for item in response.output), *results], tools=tools, store=False)
        self.events(results, tools=tools, previous_response_id=response.id)
        for request in engine.requests[1:]:
            self.assertEqual(sent(request)[1], ("assistant", list(shown)))
            texts = request.contents("tool")
            self.assertEqual(json.loads(texts.pop(3)), [ended])
            self.assertEqual(texts, ["rain", "sun", "patched\n\nand saved", "/home", "failed: exists"])
            arguments = request.body["messages"][1]["tool_calls"][2]["function"]["arguments"]
            self.assertEqual(json.loads(arguments), {"input": TEXT})

    def test_the_conversation_adds_tools(self) -> None:
        engine = self.serve("m", [Call("tool_search", {"city": "any"})], [Call("sky__weather", OSLO.arguments)], ["."])
        added = {"type": "additional_tools", "role": "developer", "tools": [namespace("functions", PATCH), SEARCH]}
        first = self.events([added, user("hi")])[-1].response
        (search,) = first.output
        self.assertEqual((search.type, search.arguments), ("tool_search_call", {"city": "any"}))
        found = result(search, "tool_search_output", execution="client", tools=[namespace("sky", FUNCTION)] * 2)
        second = self.events([found], previous_response_id=first.id)[-1].response
        self.assertEqual((second.output[0].namespace, second.output[0].name), ("sky", "weather"))
        self.assertIn("sky__weather", engine.requests[1].contents("tool")[0])
        self.events([result(second.output[0], output="rain")], previous_response_id=second.id)
        names = ["patch", "tool_search", "sky__weather"]
        self.assertEqual([list(offered(request)) for request in engine.requests], [names[:2], names, names])

    def test_many_tools_with_long_names_stay_apart_and_can_be_chosen(self) -> None:
        engine = self.serve("m", lambda request: [Call(list(offered(request))[-1], OSLO.arguments)])
        groups = [f"{number}.{'server' * 12}" for number in range(200)]
        tools = [PATCH, *(namespace(group, FUNCTION) for group in groups)]
        self.assertEqual(self.events(tools=tools)[-1].response.output[0].namespace, groups[-1])
        self.assertEqual(len(offered(engine.requests[0])), 201)
        for name in offered(engine.requests[0]):
            self.assertRegex(name, r"^[\w-]{1,64}$")
        choice = {"type": "function", "name": "weather", "namespace": groups[7]}
        self.assertEqual(self.events(tools=tools, tool_choice=choice)[-1].response.output[0].namespace, groups[7])
        for text, wrong in [
            (r"tools\[0\]\.tools\[1\]' needs a unique name", [namespace("a", FUNCTION, FUNCTION)]),
            (r"tools\[0\]' needs the string 'name'", [{"type": "namespace"}]),
            (r"tools\[0\]' needs a unique name", [{"type": "custom"}]),
        ]:
            with self.assertRaisesRegex(openai.BadRequestError, text):
                self.client.responses.create(model="m", input="hi", tools=wrong)

    def test_a_wrong_call_is_corrected_and_the_input_counts_once(self) -> None:
        wrong = [Call("weather", {}), Call("patch", {"text": TEXT})]
        engine = self.serve("m", wrong, [Call("patch", {"input": TEXT})])
        response = self.events(tools=[namespace("sky", FUNCTION), PATCH])[-1].response
        unknown, invalid = engine.requests[1].contents("tool")
        self.assertIn("the tools are: sky__weather, patch", unknown)
        self.assertIn("input", invalid)
        self.assertEqual([item.input for item in response.output], [TEXT])
        self.assertEqual(response.usage.input_tokens, tokens_of(engine.requests[1]))

    def test_the_tokens_of_an_engine_without_usage_are_estimated(self) -> None:
        engine = self.serve("m", ["word " * 400])
        engine.reports_usage = False
        usage = self.events(rounds(5), tools=[FUNCTION])[-1].response.usage
        self.assertAlmostEqual(usage.input_tokens / tokens_of(engine.requests[0]), 1, delta=0.1)
        self.assertAlmostEqual(usage.output_tokens / 500, 1, delta=0.1)

    def test_items_of_codex_reach_the_model(self) -> None:
        engine = self.serve("m", echo)
        parts = [{"type": "input_text", "text": "Task:"}, {"type": "encrypted_content", "encrypted_content": "Count."}]
        items = [
            {"type": "configuration_update", "reasoning": {"effort": "high"}},
            {"type": "function_call_output", "name": "clock", "output": "noon"},
            {"type": "agent_message", "author": "/root", "recipient": "/root/a", "content": parts},
        ]
        self.assertEqual(deltas(self.events(items, reasoning={"effort": "low"})), "re: Task:\nCount.")
        self.assertEqual(engine.requests[0].contents("user")[0], "[Further output of clock]\nnoon")
        self.assertEqual(engine.requests[0].body["reasoning_effort"], "high")

    def test_reasoning_is_streamed_before_text_and_calls(self) -> None:
        thoughts = [thought("First the tests, "), thought("then the fix.")]
        self.serve("m", lambda request: [*thoughts, OSLO if offered(request) else "Done."])
        for options, event, field in [
            ({}, "response.reasoning_text.delta", "content"),
            ({"reasoning": {"summary": "auto"}}, "response.reasoning_summary_text.delta", "summary"),
        ]:
            for tools, kind in [([], "message"), ([FUNCTION], "function_call")]:
                events = self.events(tools=tools, **options)
                text = "".join(each.delta for each in events if each.type == event)
                reasoning, answer = events[-1].response.output
                self.assertEqual([text, getattr(reasoning, field)[0].text], ["First the tests, then the fix."] * 2)
                self.assertEqual(answer.type, kind)
        with self.client.responses.stream(model="m", input="hi") as stream:
            response = stream.get_final_response()
        references = [{"type": "item_reference", "id": item.id} for item in response.output]
        plain = self.client.responses.create(model="m", input=[user("hi"), *references, user("more")])
        self.assertEqual([item.type for item in plain.output], ["message"])
        raw = self.client.responses.with_raw_response.create(model="m", input="hi", reasoning={"summary": "auto"})
        self.assertEqual(
            (Response.model_validate_json(raw.text).output[0].type, raw.headers.get(IGNORED)), ("reasoning", None)
        )

    def test_a_silent_engine_still_gives_events(self) -> None:
        gate = threading.Event()
        self.addCleanup(gate.set)
        self.serve("m", [thought("Hm."), "So", gate, " be it."])
        with self.client.responses.stream(model="m", input="hi") as stream:
            for event in checked(each for each in stream if each.type == "response.in_progress"):
                if event.response.output_text == "So":
                    gate.set()
            self.assertEqual(stream.get_final_response().output_text, "So be it.")

    def test_an_overflow_is_the_apis_error_unless_truncation_is_asked_for(self) -> None:
        engine = self.serve("m", ["Done."], window=8_000)
        options = {"model": "m", "tools": [FUNCTION], "store": False}
        with self.assertRaises(openai.BadRequestError) as raised:
            self.client.responses.create(input=rounds(9), **options)
        self.assertEqual(raised.exception.code, "context_length_exceeded")
        last = list(self.client.responses.create(input=rounds(9), stream=True, **options))[-1]
        self.assertEqual((last.type, last.response.error.code), ("response.failed", "context_length_exceeded"))
        self.assertEqual((len(engine.refused), engine.requests), (2, []))

        # The node now knows the window, and still changes nothing of a request that nearly fills it.
        nearly = [*rounds(4), *rounds(5)[-2:-1], {**rounds(5)[-1], "output": "word " * 2_500}]
        response = self.client.responses.create(input=nearly, **options)
        (request,) = engine.requests
        self.assertEqual(request.contents("tool"), [item["output"] for item in nearly if "output" in item])
        self.assertEqual((list(offered(request)), response.usage.input_tokens), (["weather"], tokens_of(request)))

        self.assertEqual(
            self.client.responses.create(input=rounds(30), truncation="auto", **options).output_text, "Done."
        )
        _, truncated = engine.requests
        self.assertTrue(truncated.contents("tool")[-1].startswith("29 "))
        with self.assertRaisesRegex(openai.BadRequestError, "'truncation' must be auto or disabled"):
            self.client.responses.create(input="hi", truncation="some", **options)

    def test_a_conversation_that_has_lost_its_first_message_keeps_its_rounds(self) -> None:
        engine = self.serve("m", ["A summary."])
        self.events([*rounds(2)[1:], user("Summarize.")])
        roles = [role for role, _ in sent(engine.requests[0])]
        self.assertEqual(roles, ["user", "assistant", "tool", "assistant", "tool", "user"])

    def test_an_overflow_has_each_apis_form(self) -> None:
        self.serve("m", [json.dumps(overflow(900, 500)).encode()], window=500)
        long = [user("word " * 1_000)]
        with self.assertRaises(openai.BadRequestError) as raised:
            self.client.chat.completions.create(model="m", messages=long)
        self.assertEqual(raised.exception.code, "context_length_exceeded")
        with self.assertRaises(openai.APIError) as raised:
            list(self.stream("m"))
        self.assertEqual(raised.exception.code, "context_length_exceeded")
        refusal = self.node.request("POST", "/v1/messages", json.dumps({"model": "m", "messages": long}))
        self.assertEqual((refusal.status, refusal.json["error"]["type"]), (400, "invalid_request_error"))
        self.assertRegex(refusal.json["error"]["message"], r"^prompt is too long: \d+ tokens > 500 maximum")

    def test_a_completion_has_custom_tools_on_an_engine_without_them(self) -> None:
        call = {"id": "a", "type": "function", "function": {"name": "patch", "arguments": json.dumps({"input": TEXT})}}
        choice = {"index": 0, "finish_reason": "tool_calls", "message": {"role": "assistant", "tool_calls": [call]}}
        whole = Status(200, {"id": "1", "object": "chat.completion", "created": 0, "model": "m", "choices": [choice]})
        engine = self.serve("m", [whole], ["Next.", Call("patch", {"input": TEXT}), OSLO])
        options = {"model": "m", "tools": [CHAT_PATCH, {"type": "function", "function": WEATHER}]}
        chosen = {"type": "custom", "custom": {"name": "patch"}}
        completion = self.client.chat.completions.create(messages=[user("hi")], tool_choice=chosen, **options)
        message = ChatCompletion.model_validate(completion.to_dict()).choices[0].message
        self.assertEqual(message.tool_calls[0].custom.input, TEXT)
        self.assertEqual(engine.requests[0].body["tool_choice"], {"type": "function", "function": {"name": "patch"}})
        self.assertIn(GRAMMAR["definition"], offered(engine.requests[0])["patch"]["description"])

        messages = [user("hi"), message.to_dict(), {"role": "tool", "tool_call_id": "a", "content": "ok"}]
        chunks = list(self.client.chat.completions.create(messages=messages, stream=True, **options))
        pieces = [
            piece.to_dict() for chunk in chunks for each in chunk.choices for piece in each.delta.tool_calls or []
        ]
        self.assertEqual(
            pieces.pop(), {"index": 0, "id": "c0", "type": "custom", "custom": {"name": "patch", "input": TEXT}}
        )
        self.assertEqual(json.loads("".join(piece["function"]["arguments"] for piece in pieces)), OSLO.arguments)
        (returned,) = engine.requests[1].body["messages"][1]["tool_calls"]
        self.assertEqual(json.loads(returned["function"]["arguments"]), {"input": TEXT})


class Agents(ChatCase):
    def test_a_completion_has_custom_tools(self) -> None:
        model = self.model([Call("patch", {"input": TEXT})], echo)
        options = {"model": self.agent(model), "tools": [CHAT_PATCH]}
        completion = self.client.chat.completions.create(messages=[user("hi")], **options)
        message = ChatCompletion.model_validate(completion.to_dict()).choices[0].message
        (call,) = message.tool_calls
        self.assertEqual((call.custom.name, call.custom.input), ("patch", TEXT))
        messages = [user("hi"), message.to_dict(), {"role": "tool", "tool_call_id": call.id, "content": "ok"}]
        self.client.chat.completions.create(messages=messages, **options)
        self.assertEqual(sent(model.requests[1]), [("user", "hi"), ("assistant", ["patch"]), ("tool", "ok")])

    def test_a_completion_streams_reasoning_and_has_chunks_while_it_waits(self) -> None:
        gate, seen = self.gate(), []
        agent = self.agent(self.model([thought("Hm."), gate, "Done."]))
        for chunk in self.client.chat.completions.create(model=agent, messages=[user("hi")], stream=True):
            seen.append(chunk.choices[0].delta.to_dict())
            if seen[-2:] == [{"content": "", "reasoning_content": "Hm."}, {"content": ""}]:
                gate.set()
        self.assertEqual("".join(delta.get("content", "") for delta in seen), "Done.")

    def test_a_response_has_reasoning_only_on_request_and_never_past_guardrails(self) -> None:
        model = self.model([thought("Hm."), "Done."])
        guarded = self.agent(model, guardrails={"output": [{"type": "pii_detection", "action": "redact"}]})
        asked = {"reasoning": {"summary": "auto"}}
        for agent, options, kinds in [
            (self.agent(model), asked, ["reasoning", "message"]),
            (self.agent(model), {}, ["message"]),
            (guarded, asked, ["message"]),
        ]:
            events = list(checked(self.client.responses.create(model=agent, input="hi", stream=True, **options)))
            self.assertEqual([item.type for item in events[-1].response.output], kinds)

    def test_an_agent_cuts_unless_the_request_forbids_it(self) -> None:
        def limited(request: Any) -> list[Any]:
            return [Status(400, overflow(tokens_of(request), 8_000))] if tokens_of(request) > 8_000 else ["Done."]

        options = {"model": self.agent(self.model(limited)), "input": rounds(9), "tools": [FUNCTION]}
        self.assertEqual(self.client.responses.create(**options).output_text, "Done.")
        with self.assertRaises(openai.BadRequestError) as raised:
            self.client.responses.create(truncation="disabled", **options)
        self.assertEqual(raised.exception.code, "context_length_exceeded")

    def test_an_agents_summary_serves_the_following_requests_of_its_conversation(self) -> None:
        summarized: list[str] = []

        def limited(request: Any) -> list[Any]:
            if tokens_of(request) > 16_000:
                return [Status(400, overflow(tokens_of(request), 16_000))]
            text = "\n".join(request.contents("user"))
            if offered(request):
                return [text + "\n" + request.contents("tool")[-1]]
            summarized.append(text)
            return [f"Summary {len(summarized)}."]

        def ask(items: list[Any], **options: Any) -> str:
            return self.client.responses.create(model=agent, input=items, tools=[FUNCTION], **options).output_text

        agent = self.agent(self.model(limited))
        for count in range(18, 32):
            seen = ask(rounds(count))
            self.assertIn(f"Summary {len(summarized)}.", seen)
            self.assertIn(f"\n{count - 1} word", seen)
        self.assertIn(len(summarized), (2, 3))
        self.assertIn("Summary so far: Summary 1.", summarized[1])

        # Neither another end user nor a changed conversation gets that summary.
        for items, options in [(rounds(31), {"user": "ann"}), ([user("Count them."), *rounds(31)[1:]], {})]:
            known = len(summarized)
            self.assertIn(f"Summary {known + 1}.", ask(items, **options))
            self.assertNotIn("Summary so far", summarized[-1])

        # A user's summary serves until that user is erased.
        known = len(summarized)
        self.assertIn(f"Summary {known - 1}.", ask(rounds(31), user="ann"))
        self.assertGreater(self.request("DELETE", "/v1/users/ann")["runs"], 0)
        self.assertIn(f"Summary {known + 1}.", ask(rounds(31), user="ann"))
        self.assertNotIn("Summary so far", summarized[-1])


if __name__ == "__main__":
    unittest.main()
