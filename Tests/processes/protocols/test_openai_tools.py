"""Client-side tools, formats and approvals in chat completions, with the official client and LangChain."""

import unittest

import openai
import pydantic
from langchain_openai import ChatOpenAI

from agent_support import agent_tool, webhook_tool
from chat_support import CITY, IGNORED, IMAGE, OSLO, WEATHER, ChatCase, sent, user
from provider_replies import SIGNATURE, claude
from provider_replies import stream as event_stream
from sdk_support import start_worker

# isort: split
from scripted import TOKENS_IN, Call, Status, echo

TOOLS = [{"type": "function", "function": WEATHER}]
FORMAT = {"type": "json_schema", "json_schema": {"name": "city", "schema": CITY}}
LOOKUP = Call("lookup", {"order": 7})
FORM = """
from collections.abc import AsyncIterator
from meshnode import AgentMesh, Context

mesh = AgentMesh()

@mesh.agent
async def form(text: str, ctx: Context) -> AsyncIterator[str]:
    yield "Hello, "
    yield (await ctx.ask("Name?", str)).value + ". "
    yield f"You are {(await ctx.ask('Age?', int)).value}."
"""


class City(pydantic.BaseModel):
    city: str


def offered(request):
    return [tool["function"]["name"] for tool in request.body.get("tools", [])]


class Completions(ChatCase):
    def say(self, agent, messages, stream=False, **options):
        """Adds the answer to the messages, and returns the completion."""
        if stream:
            with self.client.chat.completions.stream(model=agent, messages=messages, **options) as events:
                completion = events.get_final_completion()
        else:
            completion = self.client.chat.completions.create(model=agent, messages=messages, **options)
        messages.append(completion.choices[0].message.model_dump(exclude_none=True))
        return completion

    def give(self, messages, result):
        messages += [
            {"role": "tool", "tool_call_id": call["id"], "content": result} for call in messages[-1]["tool_calls"]
        ]

    def test_the_run_with_the_results_knows_what_the_agents_own_tools_have_returned(self):
        for stream in (False, True):
            model, hook = self.model([LOOKUP], ["And:", OSLO, LOOKUP], echo), self.webhook(["shipped"])
            agent, messages = self.agent(model, tools=[webhook_tool(hook)]), [user("hi")]
            choice = self.say(agent, messages, stream, tools=TOOLS).choices[0]
            (call,) = choice.message.tool_calls
            self.assertEqual((choice.finish_reason, choice.message.content), ("tool_calls", "And:"))
            self.assertEqual((call.function.name, call.function.arguments), ("weather", '{"city":"Oslo"}'))
            self.assertLessEqual(len(call.id), 40)
            self.give(messages, "rain")
            self.say(agent, messages, stream, tools=TOOLS)
            turn = [["lookup"], "shipped", ["weather", "lookup"], "rain", "shipped"]
            self.assertEqual([text for _, text in sent(model.requests[2])], ["hi", *turn])
            self.assertEqual(len(hook.requests), 2)

    def test_a_session_gets_the_exchange_once(self):
        model = self.model([OSLO], echo)
        agent, messages = self.agent(model), [user("hi")]
        options = {"tools": TOOLS, "extra_headers": {"Meshnode-Session": "ann"}}
        self.say(agent, messages, **options)
        self.give(messages, "rain")
        self.say(agent, messages, **options)
        self.say(agent, [user("bye")], **options)
        self.assertEqual([text for _, text in sent(model.requests[2])], ["hi", ["weather"], "rain", "re: rain", "bye"])

    def test_tool_choice_holds_even_if_the_server_ignores_it(self):
        model = self.model(["No."], [OSLO, OSLO], ["Prose."])
        agent = self.agent(model, tools=[webhook_tool(self.webhook([""]))])
        tools = [*TOOLS, {"type": "function", "function": {"name": "other"}}]
        named = {"type": "function", "function": {"name": "weather"}}
        message = self.say(agent, [user("hi")], True, tools=tools, tool_choice=named, parallel_tool_calls=False)
        self.assertEqual(len(message.choices[0].message.tool_calls), 1)
        self.assertFalse(message.choices[0].message.content)
        self.assertEqual([offered(each) for each in model.requests], [["weather", "lookup"], ["weather"]])
        self.assertEqual(model.requests[0].body["tool_choice"], "required")
        self.say(agent, [user("hi")], tools=tools, tool_choice="none")
        self.assertEqual(offered(model.requests[-1]), ["lookup"])
        with self.assertRaisesRegex(openai.UnprocessableEntityError, "called none of: weather, other"):
            self.say(agent, [user("hi")], tools=tools, tool_choice="required")

    def test_anthropic_is_made_to_call_and_gets_its_reasoning_back(self):
        model = self.model(event_stream(claude(None)), event_stream(claude("shipped")))
        agent, messages = self.agent(model, primary={"provider": "anthropic"}), [user("hi")]
        tools = [{"type": "function", "function": {"name": "lookup"}}]
        self.say(agent, messages, tools=tools, tool_choice="required")
        self.give(messages, "found")
        self.assertEqual(self.say(agent, messages, tools=tools).choices[0].message.content, "shipped")
        self.assertEqual([each.body.get("tool_choice") for each in model.requests], [{"type": "any"}, None])
        self.assertIn(SIGNATURE, str(model.requests[1].body))

    def test_invalid_arguments_go_back_to_the_model(self):
        model = self.model([Call("weather", "{broken")], [Call("weather", {})], [OSLO])
        strict = [{"type": "function", "function": {**WEATHER, "strict": True}}]
        completion = self.say(self.agent(model), [user("hi")], tools=strict)
        self.assertEqual(completion.choices[0].message.tool_calls[0].function.arguments, '{"city":"Oslo"}')

    def test_another_pattern_calls_the_client_at_its_end_and_children_never_do(self):
        child = self.model(["child"])
        model = self.model([Call("delegate", {"query": "x"})], ["draft"], [OSLO], echo)
        pipeline = {"pattern": "pipeline", "stages": ["only"]}
        agent, messages = self.agent(model, orchestration=pipeline, tools=[agent_tool(self.agent(child))]), [user("hi")]
        self.assertFalse(self.say(agent, messages, True, tools=TOOLS).choices[0].message.content)
        self.give(messages, "rain")
        self.assertEqual(self.say(agent, messages, tools=TOOLS).choices[0].message.content, "re: rain")
        self.assertEqual((offered(child.requests[0]), len(model.requests)), ([], 4))

    def test_a_context_cannot_give_tools_to_a_child(self):
        model = self.model(["child"])
        child = self.agent(model)
        parent = self.agent(self.model([Call("delegate", {"query": "x"})], echo), tools=[agent_tool(child)])
        request = {"agent": child, "tools": [{**WEATHER, "strict": False}], "turn": 0}
        self.ask(parent, context={"_request": {**request, "requires_call": False, "parallel_calls": True}})
        self.assertEqual(offered(model.requests[0]), [])

    def test_guardrails_cover_the_arguments_the_results_and_the_descriptions(self):
        rules = [{"type": "pii_detection", "action": "redact"}]
        model = self.model([Call("weather", {"city": "ann@example.com"})], ["Done."])
        agent, messages = self.agent(model, guardrails={"input": rules, "output": rules}), [user("hi")]
        self.say(agent, messages, tools=TOOLS)
        self.assertNotIn("ann@", str(messages))
        self.give(messages, "ask bob@example.com")
        tool = {"name": "weather", "description": "by bob@example.com"}
        tool["parameters"] = {"type": "object", "properties": {"city": {"description": "of bob@example.com"}}}
        self.say(agent, messages, tools=[{"type": "function", "function": tool}])
        self.assertNotIn("bob@", str(model.requests[1].body))

    def test_a_format_is_checked_and_repaired(self):
        model = self.model(['{"town": 1}'], ['Here: {"city": "Oslo"}'])
        agent = self.agent(model)
        parsed = self.client.chat.completions.parse(model=agent, messages=[user("hi")], response_format=City)
        self.assertEqual(parsed.choices[0].message.parsed, City(city="Oslo"))
        self.assertIn("city", model.requests[0].body["response_format"]["json_schema"]["schema"]["properties"])
        completion = self.say(agent, [user("hi")], True, response_format={"type": "json_object"})
        self.assertEqual(completion.choices[0].message.content, '{"city":"Oslo"}')

    def test_langchain_gets_structured_output_in_each_way(self):
        def reply(request):
            return [Call("City", {"city": "Oslo"})] if offered(request) else ['{"city": "Oslo"}']

        agent = self.agent(self.model(reply))
        http = self.enterContext(openai.DefaultHttpxClient(trust_env=False))
        for responses in (False, True):
            chat = ChatOpenAI(model=agent, use_responses_api=responses, http_client=http, **self.access())
            for method in ("json_schema", "function_calling", "json_mode"):
                with self.subTest(method, responses=responses):
                    self.assertEqual(chat.with_structured_output(City, method=method).invoke("hi"), City(city="Oslo"))

    def test_a_header_names_what_had_no_effect(self):
        agent = self.agent(self.model(echo))
        for options, names in [
            ({"user": "ann", "tools": TOOLS, "tool_choice": "auto", "stop": None}, None),
            ({"temperature": 0, "extra_body": {"a\r\nb": 1}}, "a?b, temperature"),
            ({"tool_choice": "required", "response_format": {"type": "xml"}}, "response_format, tool_choice"),
            ({"tool_choice": "none", "parallel_tool_calls": False}, "parallel_tool_calls, tool_choice"),
            ({"tools": [*TOOLS, {"type": "custom"}, 7], "user": ""}, "tools[1], tools[2]"),
        ]:
            for stream in (False, True):
                create = self.client.chat.completions.with_streaming_response.create
                with create(model=agent, messages=[user("hi")], stream=stream, **options) as response:
                    self.assertIn(b"re: ", response.read())
                    self.assertEqual(response.headers.get(IGNORED), names)
        self.runs(f"agent={agent}&user=ann", 2)

    def test_a_session_in_the_body_refuses_nothing_and_loses_no_message(self):
        model = self.model(echo)
        agent = self.agent(model)
        for value, ignored in [(7, None), ("", "session_id"), ({"a": 1}, "session_id")]:
            messages = [user("one"), {"role": "assistant", "content": "two"}, user("three")]
            raw = self.client.chat.completions.with_raw_response.create(
                model=agent, messages=messages, extra_body={"session_id": value}
            )
            self.assertEqual(raw.headers.get(IGNORED), ignored)
            self.assertEqual(model.requests[-1].contents("user"), ["one", "three"])
        self.assertEqual(self.conversation(agent, "7"), [("user", "three"), ("assistant", "re: three")])

    def test_a_callers_mistake_is_no_server_error(self):
        blocking = {"input": [{"type": "topic_filter", "blocked_topics": ["secret"], "action": "block"}]}
        agent = self.agent(self.model([Status(400, {"error": {"message": "no way"}})]), guardrails=blocking)
        call = {"id": "a", "type": "function", "function": {"name": "weather", "arguments": "{}"}}
        calls = {"role": "assistant", "tool_calls": [call, {**call, "id": "b"}]}
        result = {"role": "tool", "tool_call_id": "a", "content": "rain"}
        for text, messages, options in [
            ("secret", [user("a secret")], {}),
            ("no way", [user("hi")], {"tools": TOOLS}),
            ("no way", [user([{"type": "image_url", "image_url": {"url": IMAGE}}])], {}),
            ("no way", [user([{"type": "image_url", "image_url": {"url": IMAGE}}]), user("hi")], {}),
            ("no way", [user("")], {}),
            ("'a', which is not in the conversation", [user("hi"), result], {}),
            ("'b' has no result", [user("hi"), calls, result], {}),
        ]:
            with self.subTest(text), self.assertRaisesRegex(openai.BadRequestError, text):
                self.say(agent, messages, **options)

    def test_a_plain_chat_answers_an_approval(self):
        for stream, answer, result in [(False, "Yes, please.", "re: shipped"), (True, "no", "rejected")]:
            (agent, model, hook), messages = self.approving(), [user("hi")]
            for text in ("yes, but only half", answer):
                self.say(agent, messages, stream)
                self.assertIn('Approve the call of lookup with {"order":7}? Answer yes or no.', messages[-1]["content"])
                self.assertEqual(hook.requests, [])
                messages.append(user(text))
            for _ in range(2):
                completion = self.say(agent, list(messages), stream, stream_options={"include_usage": True})
                self.assertIn(result, completion.choices[0].message.content)
                self.assertNotIn("Looking", completion.choices[0].message.content)
                self.assertEqual(completion.usage.prompt_tokens, TOKENS_IN)
            self.assertEqual(len(hook.requests), 0 if answer == "no" else 1)
            with self.assertRaisesRegex(openai.ConflictError, "already answered"):
                self.say(agent, [*messages[:-1], user("yes" if answer == "no" else "no")])
            self.say(agent, [*messages, {"role": "assistant", "content": "Done."}, user("bye")])
            self.assertNotIn("[question", str(model.requests[-1].body))

    def test_a_session_takes_the_next_message_as_the_answer(self):
        agent, _, _ = self.approving()
        for text, expected in [("hi", "Approve"), ("what?", "Approve"), ("yes", "re: shipped")]:
            completion = self.say(agent, [user(text)], extra_headers={"Meshnode-Session": "ann"})
            self.assertIn(expected, completion.choices[0].message.content)

    def test_a_session_approves_nothing_that_the_chat_has_not_shown(self):
        agent, _, hook = self.approving()
        self.ask(agent, session="ann", status="input_required")
        other = [user("hello"), {"role": "assistant", "content": "Do you want a joke?"}, user("yes")]
        for messages in ([user("ok")], other):
            self.say(agent, messages, extra_headers={"Meshnode-Session": "ann"})
            self.assertIn("Approve the call", messages[-1]["content"])
        self.assertEqual(hook.requests, [])
        self.assertEqual(self.say(agent, [*other, user("yes")]).choices[0].message.content, "re: shipped")

    def test_the_model_gets_the_reason_of_a_rejection_and_no_unclear_answer(self):
        (agent, model, _), messages = self.approving([OSLO]), []
        for text in ("hi", "no problem", "No, ask for the weather"):
            messages.append(user(text))
            self.say(agent, messages, tools=TOOLS)
        self.assertIn("lookup: No, ask for the weather", model.requests[1].contents("tool")[0])
        self.give(messages, "rain")
        self.say(agent, messages, tools=TOOLS)
        self.assertEqual(model.requests[2].contents("user"), ["hi"])

    def test_a_chat_cannot_approve_what_its_key_or_its_user_may_not(self):
        key = self.request("POST", "/v1/apikeys", {"name": "shop", "role": "invoker"}, status=201)["key"]
        self.client = self.client_of(key=key)
        (agent, _, hook), messages = self.approving(approvers=["boss"]), [user("hi")]
        run = self.say(agent, messages, user="ann").id.removeprefix("chatcmpl-")
        messages.append(user("yes"))
        with self.assertRaises(openai.PermissionDeniedError):
            self.say(agent, messages, user="ann")
        self.assertNotIn(run, self.say(agent, list(messages), user="bob").id)
        self.assertEqual(hook.requests, [])
        boss = self.request("POST", "/v1/apikeys", {"name": "boss", "role": "admin"}, status=201)["key"]
        self.client_of(key=boss).post(f"/runs/{run}/resume", body={"input": True}, cast_to=object)
        self.assertEqual(self.say(agent, messages, user="ann").choices[0].message.content, "re: shipped")

    def test_a_caller_that_needs_json_gets_a_question_as_an_error(self):
        with self.assertRaisesRegex(openai.ConflictError, "run [0-9a-f]{32} needs input: Approve the call"):
            self.say(self.approving()[0], [user("hi")], response_format=FORMAT)

    def test_a_function_asks_for_values_and_takes_no_tools(self):
        (self.mesh.folder / "form.py").write_text(FORM)
        start_worker(self.mesh, self.nodes, "form.py")
        messages = []
        for text, expected in [("hi", "Name?"), ("Ann", "Age?"), ("old", '"integer"'), ("7", "Hello, Ann. You are 7.")]:
            messages.append(user(text))
            self.assertIn(expected, self.say(agent="form", messages=messages, stream=True).choices[0].message.content)
        raw = self.client.chat.completions.with_raw_response.create(model="form", messages=messages[:1], tools=TOOLS)
        self.assertEqual(raw.headers[IGNORED], "tools")


if __name__ == "__main__":
    unittest.main()
