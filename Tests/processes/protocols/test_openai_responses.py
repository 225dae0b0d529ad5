"""The Responses API, with the official client and the OpenAI Agents SDK."""

import asyncio
import json
import unittest

import openai
import pydantic
from openai.types.responses import Response

import agents
from chat_support import IGNORED, IMAGE, OSLO, WEATHER, ChatCase, checked, deltas, sent, user
from serving_support import ServingCase

# isort: split
from scripted import CUT, TOKENS_IN, Call, Status, echo

TOOLS = [{"type": "function", **WEATHER}]


class City(pydantic.BaseModel):
    city: str


def run_of(response):
    return response.id.split("_")[1]


def until_text(stream):
    events = []
    for event in checked(stream):
        events.append(event)
        if deltas(events):
            return events
    raise AssertionError(f"no text in {events}")


class Responses(ChatCase):
    def create(self, agent, input="hi", **options):
        response = self.client.responses.create(model=agent, input=input, **options)
        return response if options.get("stream") else Response.model_validate(response.to_dict())

    def ended(self, response):
        def retrieve():
            found = Response.model_validate(self.client.responses.retrieve(response.id).to_dict())
            return found.status not in ("queued", "in_progress") and found

        return self.node.wait_until("the response ends", retrieve)

    def test_a_response_continues_the_previous_one_with_its_files_and_without_its_instructions(self):
        model = self.model(["one"], ["two"], ["three"])
        agent = self.agent(model)
        look = user([{"type": "input_text", "text": "look"}, {"type": "input_image", "image_url": IMAGE}])
        first = self.create(agent, [look], instructions="Be brief.", metadata={"a": "b"}, safety_identifier="ann")
        self.assertEqual((first.output_text, first.status, first.usage.input_tokens), ("one", "completed", TOKENS_IN))
        again = self.client.responses.retrieve(first.id)
        self.assertEqual((again.output_text, again.metadata, again.instructions), ("one", {"a": "b"}, "Be brief."))
        second = self.create(agent, "more", previous_response_id=first.id)
        self.create(agent, "last", previous_response_id=second.id, instructions="Be kind.")
        system, question, *rest = (text for _, text in sent(model.requests[2]))
        self.assertEqual((system, question[1]["image_url"]["url"]), ("Be kind.", IMAGE))
        self.assertEqual(rest, ["one", "more", "two", "last"])
        self.assertEqual(self.get(f"/v1/runs/{run_of(second)}")["user"], "ann")
        self.create(agent, [user("a"), {"type": "item_reference", "id": first.output[0].id}, user("b")])
        self.assertEqual(model.requests[3].contents("assistant"), ["one"])
        with self.assertRaisesRegex(openai.BadRequestError, "another user"):
            self.create(agent, previous_response_id=first.id, user="bob")

    def test_a_stream_has_text_and_calls_whose_results_continue_it(self):
        model = self.model(["Let me ", "see.", OSLO], echo)
        agent = self.agent(model)
        events = list(checked(self.create(agent, tools=TOOLS, stream=True)))
        self.assertEqual([event.sequence_number for event in events], list(range(len(events))))
        self.assertEqual((deltas(events), events[-1].type), ("Let me see.", "response.completed"))
        response = events[-1].response
        result = {"type": "function_call_output", "call_id": response.output[1].call_id, "output": "rain"}
        options = {"model": agent, "input": [result], "previous_response_id": response.id}
        with self.client.responses.stream(**options) as stream:
            self.assertEqual(stream.get_final_response().output_text, "re: rain")
        self.assertEqual(sent(model.requests[1]), [("user", "hi"), ("assistant", ["weather"]), ("tool", "rain")])

    def test_the_agents_sdk_calls_tools_hands_off_and_parses_with_its_defaults(self):
        @agents.function_tool
        def weather(city: str) -> str:
            return f"rain in {city}"

        async def run(name, streams):
            http = openai.DefaultAsyncHttpxClient(trust_env=False)
            async with openai.AsyncOpenAI(**self.access(), http_client=http) as client:
                agents.set_default_openai_client(client, use_for_tracing=False)
                clerk = agents.Agent(name="clerk", instructions="Fill in.", model=name, output_type=City)
                front = agents.Agent(name="front", instructions="Greet.", model=name, tools=[weather], handoffs=[clerk])
                if not streams:
                    return await agents.Runner.run(front, "hi")
                result = agents.Runner.run_streamed(front, "hi")
                async for _ in result.stream_events():
                    pass
                return result

        agents.set_tracing_disabled(True)
        for streams in (False, True):
            model = self.model([OSLO], [Call("transfer_to_clerk", {})], ['{"city": "Oslo"}'])
            result = asyncio.run(run(self.agent(model), streams))
            self.assertEqual((result.final_output, result.last_agent.name), (City(city="Oslo"), "clerk"))
            self.assertEqual(model.requests[2].contents("tool")[0], "rain in Oslo")
            self.assertIn("Fill in.", model.requests[2].contents("system")[0])

    def test_a_background_stream_resumes_after_any_event(self):
        gate = self.gate()
        model = self.model(["größer ", gate, "und ", "kleiner", OSLO])
        with self.create(self.agent(model), tools=TOOLS, stream=True, background=True) as stream:
            events = until_text(stream)
        response = events[0].response
        self.assertEqual(self.client.responses.retrieve(response.id).status, "in_progress")
        with self.assertRaisesRegex(openai.BadRequestError, "has not ended"):
            self.create(response.model, previous_response_id=response.id)
        gate.set()

        def after(event):
            stream = self.client.responses.retrieve(response.id, stream=True, starting_after=event.sequence_number)
            return list(checked(stream))

        events += after(events[-1])
        self.assertEqual((deltas(events), self.ended(response).output_text), ("größer und kleiner",) * 2)
        for index, event in enumerate(events):
            rest = after(event)
            self.assertEqual(deltas(rest), deltas(events[index + 1 :]))
            others = ([each.type for each in some if not deltas([each])] for some in (rest, events[index + 1 :]))
            self.assertEqual(*others)

    def test_a_stream_whose_text_was_withdrawn_does_not_resume(self):
        gate = self.gate()
        with self.create(
            self.agent(self.model(["one", gate, CUT], ["another"])), stream=True, background=True
        ) as stream:
            events = until_text(stream)
        gate.set()
        response = self.ended(events[0].response)
        self.assertEqual(response.output_text, "another")
        with self.assertRaises(openai.APIError) as raised:
            list(self.client.responses.retrieve(response.id, stream=True, starting_after=events[-1].sequence_number))
        self.assertEqual(raised.exception.code, "stream_reset")

    def test_cancel_delete_and_disconnect_end_the_run(self):
        agent = self.agent(self.model(["partial", self.gate()]))
        first, second = (self.create(agent, background=True) for _ in range(2))
        self.assertEqual([self.client.responses.cancel(first.id).status for _ in range(2)], ["cancelled"] * 2)
        self.client.responses.delete(second.id)
        self.get(f"/v1/runs/{run_of(second)}", status=404)
        with self.create(agent, stream=True) as stream:
            response = until_text(stream)[0].response
        self.wait_run(run_of(response), "canceled")

    def test_a_failed_run_is_a_failed_response(self):
        agent = self.agent(self.model([Status(500, "broken")]), primary={"max_retries": 0})
        for response in (
            self.ended(self.create(agent, background=True)),
            list(checked(self.create(agent, stream=True)))[-1].response,
        ):
            self.assertEqual((response.status, response.error.code), ("failed", "server_error"))
            self.assertIn("broken", response.error.message)

    def test_the_next_response_answers_an_approval(self):
        agent, _, hook = self.approving()
        asking = self.ended(self.create(agent, background=True))
        self.assertIn("Answer yes or no.", asking.output_text)
        asking = self.create(agent, "what?", previous_response_id=asking.id)
        answer = self.create(agent, "yes", previous_response_id=asking.id)
        self.assertEqual((answer.output_text, len(hook.requests)), ("re: shipped", 1))
        self.assertEqual(
            [self.ended(each).output_text for each in (asking, answer)], [asking.output_text, "re: shipped"]
        )
        self.assertEqual(self.create(agent, "bye", previous_response_id=answer.id).output_text, "re: bye")

    def test_a_caller_that_waits_for_json_gets_a_question_as_an_error(self):
        with self.assertRaisesRegex(openai.ConflictError, "run [0-9a-f]{32} needs input: Approve the call"):
            self.client.responses.parse(model=self.approving()[0], input="hi", text_format=City)

    def test_a_conversation_is_a_session(self):
        model = self.model(echo)
        agent = self.agent(model)
        for _ in range(2):
            self.create(agent, conversation="ann")
        self.assertEqual(model.requests[1].contents("assistant"), ["re: hi"])

    def test_a_conversation_takes_several_messages_and_the_results_of_tools_alone(self):
        model = self.model([OSLO], [OSLO], echo)
        agent, options = self.agent(model), {"conversation": "ann", "tools": TOOLS}
        response = self.create(agent, [user("I am in Oslo."), user("Rain?")], **options)
        for output in ("rain", "sun"):
            result = {"type": "function_call_output", "call_id": response.output[0].call_id, "output": output}
            response = self.create(agent, [result], **options)
        items = [{"role": "assistant", "content": "Again."}, user("bye")]
        raw = self.client.responses.with_raw_response.create(model=agent, input=items, **options)
        self.assertEqual(raw.headers[IGNORED], "input[0]")
        texts = ["I am in Oslo.\n\nRain?", ["weather"], "rain", ["weather"], "sun", "re: sun", "bye"]
        self.assertEqual([text for _, text in sent(model.requests[3])], texts)

    def test_a_flow_that_returns_an_object_can_be_parsed(self):
        spec = {"flow": {"map": "{'city': input}"}, "output_schema": City.model_json_schema()}
        flow = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "city"}, "spec": spec}
        self.request("POST", "/v1/definitions", flow)
        parsed = self.client.responses.parse(model="city", input="Oslo", text_format=City)
        self.assertEqual(parsed.output_parsed, City(city="Oslo"))

    def test_a_finished_conversation_goes_to_the_next_agent(self):
        model = self.model(["good"])
        agent, answer = self.agent(model), {"role": "assistant", "content": "outline"}
        items = [
            user("write"),
            {"type": "web_search_call", "id": "ws_1", "status": "completed"},
            {"type": "custom_tool_call", "call_id": "a", "name": "grep", "input": "x"},
            {"type": "custom_tool_call_output", "call_id": "a", "output": "found"},
            answer,
        ]
        raw = self.client.responses.with_raw_response.create(model=agent, input=items)
        self.assertEqual((raw.parse().output_text, raw.headers[IGNORED]), ("good", "input[1]"))
        expected = [("user", "write"), ("assistant", ["grep"]), ("tool", "found"), ("assistant", "outline")]
        self.assertEqual(sent(model.requests[0]), expected)
        self.create(agent, "why?", previous_response_id=raw.parse().id)
        self.assertEqual(sent(model.requests[1]), [*expected, ("assistant", "good"), ("user", "why?")])
        self.client.chat.completions.create(model=agent, messages=[user("write"), answer])
        self.assertEqual(sent(model.requests[2]), [expected[0], expected[-1]])
        # This server would extend the last message.
        self.create(self.agent(model, primary={"provider": "llamacpp"}), items)
        self.assertEqual([role for role, _ in sent(model.requests[3])[-2:]], ["assistant", "user"])
        flow = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "same"}, "spec": {"flow": []}}
        self.request("POST", "/v1/definitions", flow)
        self.assertEqual(self.create("same", items).output_text, "outline")

    def test_a_base_url_without_its_version_is_named(self):
        client = self.client.with_options(base_url=self.node.addresses["http"])
        with self.assertRaisesRegex(openai.NotFoundError, "must end with /v1"):
            client.responses.create(model="any", input="hi")

    def test_mistakes_are_named(self):
        agent = self.agent(self.model(echo))
        raw = self.client.responses.with_raw_response.create(
            model=agent, input="hi", store=False, temperature=1, tools=[{"type": "web_search"}]
        )
        self.assertEqual(raw.headers[IGNORED], "temperature, tools[0]")
        key = self.request("POST", "/v1/apikeys", {"name": "other", "role": "invoker"}, status=201)["key"]
        for client, name in [(self.client, raw.parse().id), (self.client_of(key=key), self.create(agent).id)]:
            with self.assertRaises(openai.NotFoundError):
                client.responses.retrieve(name)
        for text, options in [
            ("no response 'resp_1'", {"previous_response_id": "resp_1"}),
            ("'input' must be", {"input": 7}),
            ("role user", {"input": []}),
            (r"input\[0\].role", {"input": [{"content": "hi"}]}),
            (r"input\[0\].type", {"input": [{"type": "computer_call"}]}),
            ("cannot be 'shell_call_output'", {"input": [user("hi"), {"type": "shell_call_output"}]}),
            ("cannot be 'compaction'", {"input": [{"type": "compaction"}, user("hi")]}),
            ("has no result", {"input": [user("hi"), {"type": "function_call", "call_id": "a", "name": "f"}]}),
            ("fetches no URLs", {"input": [user([{"type": "input_image", "image_url": "http://127.0.0.1/a.png"}])]}),
            (r"'tools\[1\]' needs a unique name", {"tools": TOOLS * 2}),
            ("'tool_choice' needs a function", {"tool_choice": "required"}),
            ("'text.format' must", {"text": {"format": {"type": "json_schema"}}}),
            ("invalid schema", {"text": {"format": {"type": "json_schema", "schema": {"type": "objekt"}}}}),
            ("or previous_response_id", {"input": [{"type": "function_call_output", "call_id": "a", "output": ""}]}),
            ("'store' must be true", {"background": True, "store": False}),
            ("nested more than", {"extra_body": {"tools": json.loads("[" * 200 + "]" * 200)}}),
        ]:
            with self.subTest(text), self.assertRaisesRegex(openai.BadRequestError, text):
                self.create(agent, **options)


class ServedModel(ServingCase):
    layout = (("alpha", 0),)

    def test_a_served_model_has_responses_with_their_parameters(self):
        self.deploy("small")
        first = self.client.responses.create(model="small", input="four", temperature=0.5, max_output_tokens=9)
        self.assertEqual(json.loads(first.output_text)["size"], 4)
        options = {"previous_response_id": first.id, "temperature": 0.5, "max_output_tokens": 9}
        stream = self.client.responses.create(model="small", input="seven..", stream=True, background=True, **options)
        events = list(checked(stream))
        self.assertEqual(json.loads(deltas(events))["request"], {"messages": 3, "temperature": 0.5, "max_tokens": 9})
        with self.assertRaisesRegex(openai.BadRequestError, "from 0 to 2"):
            self.client.responses.create(model="small", input="hi", temperature=3)

    def test_each_user_of_a_served_model_has_a_daily_budget(self):
        self.deploy("small")
        body = json.dumps({"name": "shop", "role": "invoker", "user_tokens_per_day": 1})
        client = self.client.with_options(api_key=self.node.request("POST", "/v1/apikeys", body).json["key"])
        for name in ("ann", "bob"):
            client.chat.completions.create(model="small", messages=[user("hi")], user=name)
        with self.assertRaises(openai.RateLimitError):
            client.chat.completions.create(model="small", messages=[user("hi")], user="ann")
        with self.assertRaises(openai.RateLimitError):
            client.responses.create(model="small", input="hi", user="bob")


if __name__ == "__main__":
    unittest.main()
