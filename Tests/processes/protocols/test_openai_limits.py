"""What an agent does with `max_tokens`, `stop` and `store` of an OpenAI request."""

from typing import Any

import openai

from agent_support import webhook_tool
from chat_support import IGNORED, OSLO, WEATHER, ChatCase, user
from provider_replies import completion, refusal, stream
from scripted import Call, Request, echo


class Limits(ChatCase):
    def complete(self, agent: str, **options: Any) -> tuple[str, str]:
        """The text and the finish reason, which a stream must have too."""
        raw = self.client.chat.completions.with_raw_response.create(model=agent, messages=[user("hi")], **options)
        self.assertNotIn(IGNORED, raw.headers)
        (whole,) = raw.parse().choices
        chunks = self.client.chat.completions.create(model=agent, messages=[user("hi")], stream=True, **options)
        pieces = [chunk.choices[0] for chunk in chunks]
        answer = "".join(piece.delta.content or "" for piece in pieces), pieces[-1].finish_reason or ""
        self.assertEqual(answer, (whole.message.content, whole.finish_reason))
        return answer

    def test_a_request_lowers_the_limit_and_never_raises_it(self) -> None:
        model = self.model(stream(completion({"content": "It is"}, finish="length")))
        limited = self.agent(model, primary={"max_tokens": 100})
        for agent, options, sent in [
            (self.agent(model), {"max_tokens": 5}, 5),
            (limited, {"max_completion_tokens": 7}, 7),
            (limited, {"max_tokens": 4096}, 100),
            (limited, {}, 100),
        ]:
            self.assertEqual(self.complete(agent, **options), ("It is", "length"))
            self.assertEqual(model.requests[-1].body["max_tokens"], sent)
        response = self.client.responses.create(model=limited, input="hi", max_output_tokens=20)
        self.assertEqual((response.status, response.output_text), ("incomplete", "It is"))
        self.assertEqual(model.requests[-1].body["max_tokens"], 20)

    def test_a_limit_that_does_not_suit_the_model_is_no_error(self) -> None:
        silent = self.agent(self.model(stream(completion({"content": ""}, finish="length"))))
        self.assertEqual(self.complete(silent, max_tokens=1), ("", "length"))
        for message in "max_tokens is too large: 128000.", "This model's maximum context length is 8192 tokens.":

            def reply(request: Request, message: str = message) -> Any:
                return refusal(message) if "max_tokens" in request.body else echo(request)

            self.assertEqual(self.complete(self.agent(self.model(reply)), max_tokens=128_000), ("re: hi", "stop"))

    def test_a_flow_refuses_a_limit_that_it_cannot_keep(self) -> None:
        flow = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "plain"}, "spec": {"flow": []}}
        self.request("POST", "/v1/definitions", flow)
        for name in "max_tokens", "max_completion_tokens":
            with self.assertRaisesRegex(openai.BadRequestError, f"'{name}' cannot be applied: plain is a Flow"):
                self.complete("plain", **{name: 5})
        with self.assertRaisesRegex(openai.BadRequestError, "'max_output_tokens' cannot be applied"):
            self.client.responses.create(model="plain", input="hi", max_output_tokens=20)
        self.assertEqual(self.complete("plain", max_tokens=None), ("hi", "stop"))

    def test_the_answer_ends_before_a_stop_sequence(self) -> None:
        agent = self.agent(self.model(["Ja, grü", "ß E", "N", "D more E"]))
        for stop, text in ("END", "Ja, grüß "), (["more", "üß"], "Ja, gr"), (["EX"], "Ja, grüß END more E"):
            self.assertEqual(self.complete(agent, stop=stop), (text, "stop"))
        with self.assertRaisesRegex(openai.BadRequestError, "'stop' must be"):
            self.complete(agent, stop=[7])

    def test_an_unstored_request_leaves_no_run(self) -> None:
        agent = self.agent(self.model(echo))
        self.assertEqual(self.complete(agent, store=False), ("re: hi", "stop"))
        self.assertEqual(self.client.responses.create(model=agent, input="hi", store=False).output_text, "re: hi")
        events = list(self.client.responses.create(model=agent, input="hi", store=False, stream=True))
        self.assertEqual(events[-1].type, "response.completed")
        kept = self.client.responses.create(model=agent, input="hi")
        self.assertEqual(self.runs(f"agent={agent}", 1), [kept.id.removeprefix("resp_")])

    def test_an_unstored_run_that_the_next_request_needs_is_not_searchable(self) -> None:
        tool = self.webhook(["found"])
        model = self.model([Call("lookup", {"order": 7})], [OSLO], ["Sunny."])
        agent = self.agent(model, tools=[webhook_tool(tool)])
        options: dict[str, Any] = {"model": agent, "tools": [{"type": "function", **WEATHER}], "store": False}
        (call,) = self.client.responses.create(input="quokka", **options).output
        self.runs(f"agent={agent}", 1)
        control = self.ask(self.agent(self.model(echo)), "quokka")
        self.assertEqual(self.runs("q=quokka", 1), [control["id"]])
        result = {"type": "function_call_output", "call_id": call.to_dict()["call_id"], "output": "sun"}
        self.client.responses.create(input=[user("quokka"), call.to_dict(), result], **options)
        self.assertEqual(model.requests[-1].contents("tool"), ["found", "sun"])
