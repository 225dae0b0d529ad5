"""The OpenAI API with the official client, and provider keys that come with a request."""

import json
import unittest

import openai

from agent_support import API_KEY, AgentCase, webhook_tool
from support import PATIENCE, Mesh

# isort: split
import agent_client
from scripted import CUT, TOKENS_IN, TOKENS_OUT, Call, Status, echo

HELLO = [{"role": "user", "content": "hello"}]
CALLERS_KEY = "sk-caller-7Hq2Lw90xBn4"
KEY_HEADERS = {"Meshnode-Provider-Name": "openai", "Meshnode-Provider-Key": CALLERS_KEY}


def text_of(chunks):
    return "".join(choice.delta.content or "" for chunk in chunks for choice in chunk.choices)


class OfficialClient(AgentCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        cls.node = cls.mesh.create("alpha", "--http", f"{cls.mesh.address}:0", environment={"MODEL_KEY": API_KEY})
        cls.nodes = [cls.node]
        cls.mesh.wait_replicas()
        cls.client = openai.OpenAI(
            base_url=cls.node.addresses["http"] + "/v1",
            api_key=(cls.node.data / "admin.token").read_text().strip(),
            http_client=openai.DefaultHttpxClient(trust_env=False),
            timeout=PATIENCE,
        )
        cls.addClassCleanup(cls.client.close)

    def complete(self, agent, messages=HELLO, **options):
        return self.client.chat.completions.create(model=agent, messages=messages, **options)

    def test_agents_are_listed_as_models(self):
        agent = self.agent(self.model(echo))
        self.assertIn(agent, [model.id for model in self.client.models.list()])
        self.assertEqual(self.client.models.retrieve(f"agent/{agent}").owned_by, "meshnode")

    def test_a_completion_is_a_run_that_sees_the_conversation_and_has_a_cost(self):
        model = self.model(echo)
        agent = self.agent(model, primary={"price": {"input": 1e6, "output": 2e6}}, prompts={"system": "Be kind."})
        messages = [
            {"role": "developer", "content": "Be brief."},
            *HELLO,
            {"role": "assistant", "content": "hi"},
            {"role": "user", "content": [{"type": "text", "text": "bye"}]},
        ]
        completion = self.complete(agent, messages, temperature=0)
        self.assertEqual(
            (completion.choices[0].message.content, completion.choices[0].finish_reason), ("re: bye", "stop")
        )
        self.assertEqual(completion.usage.total_tokens, TOKENS_IN + TOKENS_OUT)
        sent = [message["content"] for message in model.requests[0].body["messages"]]
        self.assertEqual(sent, ["Be kind.\n\nBe brief.", "hello", "hi", "bye"])
        run = self.get(f"/v1/runs/{completion.id.removeprefix('chatcmpl-')}")
        self.assertEqual((run["input"], run["usage"]["cost"]), ("bye", TOKENS_IN + 2 * TOKENS_OUT))

    def test_a_stream_has_the_text_around_a_tool_call_and_the_usage(self):
        gate = self.gate()
        model = self.model(["Looking.", gate, Call("lookup", {"order": 7})], echo)
        agent = self.agent(model, tools=[webhook_tool(self.webhook(["shipped"]))])
        chunks = []
        for chunk in self.complete(agent, stream=True, stream_options={"include_usage": True}):
            chunks.append(chunk)
            if text_of(chunks):
                gate.set()
        self.assertIsNone(model.requests[0].hung_up)
        self.assertEqual(text_of(chunks), "Looking.\n\nre: shipped")
        self.assertEqual(chunks[0].choices[0].delta.role, "assistant")
        self.assertEqual([c.finish_reason for chunk in chunks for c in chunk.choices if c.finish_reason], ["stop"])
        self.assertEqual((chunks[-1].choices, chunks[-1].usage.prompt_tokens), ([], 2 * TOKENS_IN))

    def test_structured_input_and_output_are_json_text(self):
        schema = {"n": {"type": "integer", "required": True}}
        agent = self.agent(self.model(["no"], ['Here: {"n": 2}']), input_schema=schema, output_schema=schema)
        stream = self.complete(agent, [{"role": "user", "content": '{"n": 1}'}], stream=True)
        self.assertEqual(json.loads(text_of(stream)), {"n": 2})
        with self.assertRaisesRegex(openai.BadRequestError, "breaks the contract"):
            self.complete(agent, stream=True)

    def test_a_session_keeps_the_conversation(self):
        model = self.model(echo)
        agent = self.agent(model)
        for _ in range(2):
            self.complete(agent, extra_headers={"Meshnode-Session": "ann"})
        self.assertEqual(model.requests[1].contents("assistant"), ["re: hello"])

    def test_a_role_selects_its_model(self):
        model = self.model(echo)
        definition = json.loads(self.definition("roles", model, orchestration={"role_map": {"reasoner": "big"}}))
        models = definition["spec"]["model"]
        models["roles"] = {"big": {"candidates": [{**models["primary"], "model": "large"}]}}
        agent_client.apply(self.nodes, "roles", json.dumps(definition))
        self.complete("roles")
        self.assertEqual(model.requests[0].body["model"], "large")

    def test_closing_a_stream_cancels_the_run(self):
        model = self.model(["partial", self.gate()])
        with self.complete(self.agent(model), stream=True) as stream:
            chunk = next(chunk for chunk in stream if text_of([chunk]))
        self.wait_hang_up(model.requests[0])
        self.wait_run(chunk.id.removeprefix("chatcmpl-"), "canceled")

    def test_a_client_that_stops_waiting_cancels_the_run(self):
        # On a busy machine, a client with a short timeout can leave before its run has started.
        for seconds in 1, 4, 16, 64:
            model = self.model([self.gate()])
            agent, client = self.agent(model), self.client.with_options(timeout=seconds, max_retries=0)
            with self.assertRaises(openai.APITimeoutError):
                client.chat.completions.create(model=agent, messages=HELLO)
            if model.requests:
                break
        self.wait_run(self.runs(f"agent={agent}", 1)[0], "canceled")

    def test_withdrawn_text_ends_a_stream_with_an_error_but_not_a_whole_answer(self):
        gate = self.gate()
        model = self.model(["partial", gate, CUT], [self.gate()])
        with self.assertRaises(openai.APIError) as raised:
            for chunk in self.complete(self.agent(model), stream=True):
                if text_of([chunk]):
                    gate.set()
        self.assertEqual(raised.exception.code, "stream_reset")
        self.wait_run(chunk.id.removeprefix("chatcmpl-"), "canceled")
        completion = self.complete(self.agent(self.model(["partial", CUT], ["whole"])))
        self.assertEqual(completion.choices[0].message.content, "whole")

    def test_a_failed_run_is_an_error_that_the_client_does_not_retry(self):
        model = self.model([Status(500, "broken")])
        with self.assertRaisesRegex(openai.InternalServerError, "run [0-9a-f]{32} failed.*broken") as raised:
            self.complete(self.agent(model, primary={"max_retries": 0}))
        self.assertEqual((raised.exception.code, len(model.requests)), ("model_provider_unavailable", 1))

    def test_bad_requests_raise_the_clients_errors(self):
        agent = self.agent(self.model(echo))
        with self.assertRaises(openai.AuthenticationError) as raised:
            self.client.with_options(api_key="wrong").models.list()
        self.assertEqual(raised.exception.code, "invalid_api_key")
        with self.assertRaises(openai.NotFoundError) as raised:
            self.complete("missing/model")
        self.assertEqual(raised.exception.code, "model_not_found")
        with self.assertRaisesRegex(openai.BadRequestError, "no embeddings"):
            self.client.embeddings.create(model=agent, input="text")
        image = [{"role": "user", "content": [{"type": "image_url", "image_url": {"url": "data:,"}}]}]
        for message, options in [
            ("role user", {"messages": []}),
            ("it is empty", {"messages": image}),
            ("'n' must be 1", {"n": 2}),
            ("go together", {"extra_headers": {"Meshnode-Provider-Key": CALLERS_KEY}}),
        ]:
            with self.subTest(message), self.assertRaisesRegex(openai.BadRequestError, message):
                self.complete(agent, **options)

    def test_a_provider_key_serves_only_its_own_request(self):
        model = self.model(echo)
        agent = self.agent(model, primary={"api_key_env": "MODEL_KEY"})
        self.complete(agent, extra_headers=KEY_HEADERS)
        self.post_run(agent, {"input": "x"}, headers={**KEY_HEADERS, "Meshnode-Delivery": "ephemeral"})
        self.complete(agent)
        keys = [request.headers["Authorization"].removeprefix("Bearer ") for request in model.requests]
        self.assertEqual(keys, [CALLERS_KEY, CALLERS_KEY, API_KEY])


class KeyOnAnotherNode(AgentCase):
    node_names = ("alpha", "beta")

    def test_the_key_is_fetched_from_the_receiving_node_and_lost_with_it(self):
        beta, gate = self.nodes[1], self.gate()
        hook, model = self.webhook([gate, "shipped"]), self.model([Call("lookup", {"order": 7})], echo)
        agent = self.agent(model, tools=[webhook_tool(hook, timeout=600)], requires='name == "alpha"')
        headers = {
            "X-Astromesh-Provider-Name": "openai_compat",
            "X-Astromesh-Provider-Key": CALLERS_KEY,
            "Prefer": "respond-async",
        }
        run = self.post_run(agent, {"input": "hello"}, headers=headers, node=beta, status=202)["id"]
        hook.wait_requests(1)
        self.assertEqual(model.requests[0].headers["Authorization"], f"Bearer {CALLERS_KEY}")
        beta.kill()
        stored = b"".join(file.read_bytes() for file in beta.data.rglob("*") if file.is_file())
        self.assertFalse(CALLERS_KEY.encode() in stored)
        beta.start("--bind", beta.address)
        self.mesh.wait_members(2)
        self.mesh.wait_replicas()
        gate.set()

        error = self.wait_run(run, "failed")["error"]
        self.assertEqual(error["code"], "model_provider_key_lost")
        self.assertIn("memory of beta", error["message"])
        self.assertEqual(len(model.requests), 1)


if __name__ == "__main__":
    unittest.main()
