"""What counts as an overflow, the forms of a conversation that servers insist on, and providers' own compaction."""

import itertools
import json
import unittest

from agent_support import AgentCase, webhook_tool
from provider_replies import claude, refusal, responses, stream
from scripted import Call, Status

OVERFLOW = refusal("This model's maximum context length is 8192 tokens.", code="context_length_exceeded")
CLAUDE = {"provider": "anthropic"}


def limited(message, status=429):
    return [Status(status, {"error": {"message": message, "code": "rate_limit_exceeded"}})]


class Overflows(AgentCase):
    def code(self, agent, text="hello"):
        return self.ask(agent, text, status="failed")["error"]["code"]

    def test_a_request_that_never_fits_is_an_overflow_and_is_not_repeated(self):
        for reply in (
            limited("Request too large for gpt-4o on tokens per min (TPM): Limit 30000, Requested 31538."),
            limited("Request too large for model `m` on tokens per minute (TPM): Limit 8000, Requested 20449", 413),
            [Status(413, "<html><h1>413 Request Entity Too Large</h1></html>")],
        ):
            model = self.model(reply)
            self.assertEqual((self.code(self.agent(model)), len(model.requests)), ("model_context_length", 1))

    def test_anthropic_s_rate_limit_is_an_overflow_only_for_a_request_above_it(self):
        reply = limited(
            "This request would exceed the rate limit for your organization of 1,000 input tokens per minute."
        )
        model = self.model(reply, reply, reply, reply, stream(claude("yes")))
        agent = self.agent(model, primary={**CLAUDE, "max_retries": 2})
        self.assertEqual((self.code(agent, "word " * 1000), len(model.requests)), ("model_context_length", 2))
        self.assertEqual(self.ask(agent)["output"], "yes")

    def test_one_overflow_among_fallbacks_reaches_the_caller(self):
        for replies in itertools.permutations([OVERFLOW, [Status(401)]]):
            server = self.model(*replies)
            definition = json.loads(self.definition("test.both", server))
            models = definition["spec"]["model"]
            models["fallback"] = {**models["primary"], "model": "other"}
            self.succeed(self.node.command("apply", "-f", "-", input=json.dumps(definition)))
            self.assertEqual(self.code("test.both"), "model_context_length")

    def test_ollama_gets_the_window_unless_the_parameters_give_one(self):
        model = self.model([Status(200, {"message": {"content": "Yes."}, "done": True})])
        for parameters in ({}, {"num_ctx": 4096}, {"options": {"num_ctx": 2048}}):
            self.ask(
                self.agent(model, primary={"provider": "ollama", "context_tokens": 32768, "parameters": parameters})
            )
        self.assertEqual([each.body["options"]["num_ctx"] for each in model.requests], [32768, 4096, 2048])


class Forms(AgentCase):
    def test_roles_are_made_to_alternate_only_after_a_refusal(self):
        invalid = refusal("tool call validation failed")
        template = [Status(500, {"error": {"message": "Conversation roles must alternate user/assistant/..."}})]
        model = self.model(invalid, template, ["one"], [Call("lookup", {"order": 7})], invalid, ["two"])
        agent = self.agent(model, tools=[webhook_tool(self.webhook(["found"]))])
        self.assertEqual([self.ask(agent)["output"] for _ in range(2)], ["one", "two"])
        roles = [
            [each["role"] for each in sent.body["messages"] if each["role"] != "system"] for sent in model.requests
        ]
        self.assertEqual(roles[1:3], [["user", "user"], ["user"]])
        self.assertEqual(model.requests[2].contents("user"), ["\n\n".join(model.requests[1].contents("user"))])
        self.assertEqual(roles[5], ["user", "assistant", "tool", "assistant", "user"])

    def test_calls_become_text_for_a_server_that_wants_tools_with_them(self):
        bedrock = refusal("The toolConfig field must be defined when using toolUse and toolResult content blocks.")
        model = self.model([Call("lookup", {"order": 7})], ["shipped"], bedrock, ["yes"])
        agent = self.agent(model, tools=[webhook_tool(self.webhook(["found"]))])
        self.ask(agent, session="s")
        self.agent(model, name=agent)
        self.assertEqual(self.ask(agent, "Really?", session="s")["output"], "yes")
        sent = model.requests[3]
        self.assertEqual(sent.contents("assistant"), ['Called lookup with {"order": 7}', "shipped"])
        self.assertEqual(sent.contents("user"), ["hello", "Result of lookup: found", "Really?"])

    def test_anthropic_caches_the_history_before_what_was_recalled(self):
        model = self.model(stream(claude("yes")))
        agent = self.agent(model, primary=CLAUDE)
        for text in ("one", "two", "three", "<recalled_context>Tea."):
            self.ask(agent, text, session="s")
        marks = [
            [index for index, turn in enumerate(sent.body["messages"]) if "cache_control" in turn["content"][-1]]
            for sent in model.requests[2:]
        ]
        self.assertEqual(marks, [[], [3, 5]])


class Compaction(AgentCase):
    def compacting(self, summary):
        """Anthropic's stream of a call, with a compaction in place of the thinking block."""
        start, *rest = (event for event in claude(None) if event.get("index") != 0)
        own = {"input_tokens": 100, "output_tokens": 20, "cache_read_input_tokens": 1000}
        compaction = {"type": "compaction", "input_tokens": 180_000, "output_tokens": 3_000}
        rest[-2]["usage"] = {**own, "iterations": [compaction, {"type": "message", **own}]}
        delta = {"type": "compaction_delta", "content": summary, "encrypted_content": summary and "b3BhcXVl"}
        block = [
            {"type": "content_block_start", "content_block": {"type": "compaction", "content": None}},
            {"type": "content_block_delta", "delta": delta},
            {"type": "content_block_stop"},
        ]
        return stream([start, *({**event, "index": 0} for event in block), *rest])

    def test_anthropic_s_block_goes_back_and_is_counted(self):
        model = self.model(self.compacting("The summary."), self.compacting(None), stream(claude("shipped")))
        agent = self.agent(model, primary=CLAUDE, tools=[webhook_tool(self.webhook(["found"]))])
        usage = self.ask(agent, session="s")["usage"]
        self.assertEqual((usage["tokens_in"], usage["tokens_out"]), (2 * 181_100 + 1090, 2 * 3_020 + 20))
        block = {"type": "compaction", "content": "The summary.", "encrypted_content": "b3BhcXVl"}
        first, failed = model.requests[2].contents("assistant")
        self.assertEqual((first[0], [each["type"] for each in failed]), (block, ["tool_use"]))

        self.agent(model, name=agent, primary=CLAUDE)
        self.ask(agent, "Without tools?", session="s")
        self.assertEqual(model.requests[3].contents("assistant")[0][0], block)

    def test_an_item_of_the_responses_api_goes_back(self):
        item = {"type": "compaction", "id": "cmp_1", "encrypted_content": "b3BhcXVl"}
        done = {"type": "response.output_item.done", "output_index": 0, "item": {**item, "created_by": "server"}}
        model = self.model(stream([done, *responses(None)]), stream(responses("shipped")))
        tools = [webhook_tool(self.webhook(["found"]))]
        self.ask(self.agent(model, primary={"provider": "openai_responses"}, tools=tools))
        self.assertEqual(model.requests[1].body["input"][1], item)


if __name__ == "__main__":
    unittest.main()
