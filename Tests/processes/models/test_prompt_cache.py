"""Cache breakpoints and the price of a write. The mock follows developers.openai.com/api/docs/guides/prompt-caching."""

import json
import unittest
from typing import Any

from agent_support import AgentCase, webhook_tool
from provider_replies import chat, refusal, responses, stream
from scripted import Request, Status, echo

MARK = "prompt_cache_breakpoint"
PROMPT = {"system": "Be brief."}


def marks_of(request: Request) -> int:
    return json.dumps(request.body).count(MARK)


class CachingModel:
    """GPT-5.6 or later. It stores the whole request and marked prefixes, and counts the items that it reads again."""

    def __init__(self) -> None:
        self.stored: set[str] = set()
        self.hits: list[int] = []

    def __call__(self, request: Request) -> list[Status]:
        is_chat = "messages" in request.body
        prefix, ends, marked = "", [], []
        for item in request.body["messages" if is_chat else "input"]:
            content = item.get("content") or item.get("output") or ""
            parts = content if isinstance(content, list) else [{"text": content}]
            ends.append(prefix := prefix + "".join(part["text"] for part in parts) + "\n")
            if MARK in parts[-1] and item.get("role") != "assistant":
                if (parts[-1][MARK], parts[-1]["type"]) != ({"mode": "explicit"}, "text" if is_chat else "input_text"):
                    return refusal("Invalid value.")
                marked.append(prefix)
        if MARK in request.body or len(marked) > 3:
            return refusal("Invalid request.")
        self.hits.append(max((count for count, end in enumerate(ends, 1) if end in self.stored), default=0))
        self.stored.update([*marked, prefix])
        return stream((chat if is_chat else responses)(None if prefix.endswith("look\n") else "Noted."))


class PromptCache(AgentCase):
    def test_separate_runs_read_the_prompt_and_turns_with_memory_their_history(self) -> None:
        # A turn has a question, a call, a result and an answer. The Responses API adds two items of reasoning.
        for provider, read in ("openai", 1 + 4 + 3), ("openai_responses", 1 + 6 + 4):
            with self.subTest(provider):
                model, primary = CachingModel(), {"provider": provider, "model": "gpt-6-sol"}
                spec: dict[str, Any] = {"primary": primary, "prompts": PROMPT}
                agent = self.agent(server := self.model(model), **spec)
                for number in range(3):
                    self.ask(agent, f"Question {number}")
                self.assertEqual(model.hits, [0, 1, 1])

                tools = [webhook_tool(self.webhook(["found"]))]
                agent = self.agent(server, tools=tools, memory={"episodic": {}}, **spec)
                for number in range(4):
                    self.ask(agent, f"Question {number}: look", session="s")
                # The last turn reads the prompt and the first two turns, up to the second one's result.
                self.assertEqual(model.hits[-2], read)

    def test_only_models_that_take_breakpoints_get_them(self) -> None:
        server = self.model(echo)
        for provider, model, parameters, marks in [
            ("azure", "our-deployment", {}, 1),
            ("azure", "gpt-35-turbo", {}, 0),
            ("azure", "gpt-5-2025-08-07", {}, 0),
            ("openai", "gpt-4o", {}, 0),
            ("openai", "gpt-5.5", {}, 0),
            ("openai_compat", "openai/gpt-5.6-terra", {}, 1),
            ("openai_compat", "openai.gpt-oss-120b-1:0", {}, 0),
            ("openai_compat", "alias", {MARK: {"mode": "explicit"}}, 1),
            ("openai", "gpt-6-sol", {MARK: None}, 0),
            ("openai", "gpt-6-sol", {"prompt_cache_options": {"mode": "explicit"}}, 0),
            ("vllm", "gpt-6-sol", {}, 0),
        ]:
            with self.subTest(provider=provider, model=model, parameters=parameters):
                primary = {"provider": provider, "model": model, "parameters": parameters}
                self.ask(self.agent(server, primary=primary, prompts=PROMPT))
                self.assertEqual(marks_of(server.requests[-1]), marks)

    def test_a_server_that_refuses_breakpoints_is_asked_once(self) -> None:
        for provider, message in ("azure", f"{MARK} is not supported on this model"), ("openai_compat", "Bad request."):
            with self.subTest(provider):
                server = self.model(lambda request, text=message: refusal(text) if marks_of(request) else echo(request))
                agent = self.agent(server, primary={"provider": provider, "model": "gpt-6-sol"}, prompts=PROMPT)
                for _ in range(2):
                    self.assertFalse(self.ask(agent).get("warnings"))
                self.assertEqual([marks_of(each) for each in server.requests], [1, 0, 0])

    def test_a_refusal_for_another_reason_keeps_the_breakpoints(self) -> None:
        server = self.model(refusal("Bad request."), refusal("Bad request."), echo)
        agent = self.agent(server, primary={"model": "gpt-6-sol"}, prompts=PROMPT)
        self.ask(agent, status="failed")
        self.ask(agent)
        self.assertEqual([marks_of(each) for each in server.requests], [1, 0, 1])

    def test_a_write_costs_more_than_input(self) -> None:
        usage = {"prompt_tokens": 110, "completion_tokens": 1, "prompt_tokens_details": {"cache_write_tokens": 100}}
        written = responses("Hi.")
        written[-1]["response"]["usage"] |= {"input_tokens": 110, "input_tokens_details": {"cache_write_tokens": 100}}
        price = {"input": 1e6, "output": 0}
        for events, primary, cost in [
            ([*chat("Hi."), {"choices": [], "usage": usage}], {}, 135),
            (written, {"provider": "openai_responses"}, 135),
            (written, {"provider": "openai_responses", "parameters": {"prompt_cache_options": {"ttl": "12h"}}}, 260),
            (written, {"provider": "openai_responses", "price": {**price, "cache_write": 3e6}}, 310),
        ]:
            with self.subTest(primary):
                agent = self.agent(self.model(stream(events)), primary={"price": price, **primary})
                self.assertEqual(self.ask(agent)["usage"]["cost"], cost)


if __name__ == "__main__":
    unittest.main()
