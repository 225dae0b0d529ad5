"""After a change of the conversation, Claude gets the thinking that is still valid, and no other.

The mock follows platform.claude.com/docs/en/build-with-claude/preserved-thinking, "What counts as an edit".
"""

import hashlib
import json
import unittest
from typing import Any

from agent_support import webhook_tool
from conversation_support import KINDS, TalkCase, for_each, page
from provider_replies import completion, refusal, stream
from scripted import Request, Status

Block = dict[str, Any]
STALE = refusal("Invalid `signature` in `thinking` block. The block is bound to a different conversation.")


def digest(prefix: list[Block]) -> str:
    plain = [{name: value for name, value in block.items() if name != "cache_control"} for block in prefix]
    return hashlib.sha256(json.dumps(plain, sort_keys=True).encode()).hexdigest()


class Claude:
    """Thinks before each reply, and calls `look` as often as the user's message says."""

    def __init__(self, checks: bool = True) -> None:
        self.checks = checks
        # A signature is the digest of its prefix. This has the signature of the thinking that was sent before it.
        self.issued: dict[str, str | None] = {}
        self.refusals = self.lost = self.summaries = self.calls = self.due = 0
        # How many thinking blocks each request had that was answered.
        self.kept: list[int] = []

    def __call__(self, request: Request) -> list[Status]:
        if "Summarize the conversation" in json.dumps(request.body):
            self.summaries += 1
            return self.answer(None, None)
        prefix, turns = self.read(request.body)
        previous, kept, lost = None, 0, 0
        for role, signature, blocks in turns:
            expected = digest(prefix)
            is_valid = expected in self.issued and previous in (None, self.issued[expected])
            if signature and self.checks and not (signature == expected and is_valid):
                self.refusals += 1
                return STALE
            lost += role == "assistant" and is_valid and not signature
            previous, kept = signature or previous, kept + bool(signature)
            prefix += [{"role": role}, *blocks]
        self.issued[digest(prefix)] = previous
        self.lost += lost
        self.kept.append(kept)
        text = str(prefix[-1].get("text") or prefix[-1].get("content"))
        self.due = int(text.split()[1]) if text.startswith("Read ") else max(0, self.due - 1)
        self.calls += bool(self.due)
        return self.answer(digest(prefix), self.calls if self.due else None)

    def read(self, body: Block) -> tuple[list[Block], list[tuple[str, str | None, list[Block]]]]:
        """What precedes the messages, and each one's role, signature and other blocks."""
        turns = []
        for message in body["messages"]:
            signature = next((each["signature"] for each in message["content"] if each["type"] == "thinking"), None)
            turns.append((message["role"], signature, [e for e in message["content"] if e["type"] != "thinking"]))
        return body.get("system", []) + body.get("tools", []), turns

    def answer(self, signature: str | None, order: int | None) -> list[Status]:
        content: list[Block] = [{"type": "thinking", "thinking": "", "signature": signature}] if signature else []
        call = {"type": "tool_use", "id": f"toolu_{order}", "name": "look", "input": {"order": order}}
        content.append(call if order else {"type": "text", "text": "Done."})
        return [
            Status(200, {"type": "message", "content": content, "stop_reason": "tool_use" if order else "end_turn"})
        ]


class ClaudeAtGateway(Claude):
    """In OpenRouter's form of chat completions."""

    def read(self, body: Block) -> tuple[list[Block], list[tuple[str, str | None, list[Block]]]]:
        turns = []
        for message in map(dict, body["messages"]):
            details = message.pop("reasoning_details", [{}])
            turns.append((message["role"], details[0].get("signature"), [message]))
        return list(body.get("tools", [])), turns

    def answer(self, signature: str | None, order: int | None) -> list[Status]:
        detail = {"type": "reasoning.text", "index": 0, "text": "Hm.", "signature": signature}
        function = {"name": "look", "arguments": json.dumps({"order": order})}
        call = {"tool_calls": [{"index": 0, "id": f"toolu_{order}", "type": "function", "function": function}]}
        deltas = [{"reasoning_details": [detail]}] if signature else []
        return stream(completion(*deltas, call if order else {"content": "Done."}))


class Thinking(TalkCase):
    def setUp(self) -> None:
        super().setUp()
        self.claude = Claude()
        self.server = self.model(lambda request: self.claude(request))
        self.look = webhook_tool(self.webhook(lambda request: [page(request.body["order"])]), "look")
        self.name = None

    def define(self, window: int = 200_000, **spec: Any) -> None:
        primary = {"provider": "anthropic", "context_tokens": window, "max_tokens": 500}
        spec = {"tools": [self.look], "orchestration": {"max_iterations": 40}, **spec}
        self.name = self.agent(self.server, self.name, primary=primary, **spec)

    def read(self, pages: int, session: str = "s") -> list[str]:
        """Returns the run's warnings."""
        run = self.ask(self.name, f"Read {pages} pages, after {self.claude.calls}.", session=session)
        return [warning["message"] for warning in run.get("warnings") or []]

    def test_many_cuts_cost_one_refusal_and_no_valid_block(self) -> None:
        self.define(window=8_000)
        (warning,) = self.read(24)
        self.assertIn("reasoning", warning)
        self.assertGreater(self.claude.summaries, 1)
        self.assertEqual((self.claude.refusals, self.claude.lost), (1, 0))
        self.assertLessEqual(self.claude.kept[1:].count(0), self.claude.summaries)

    def test_an_unchanged_session_keeps_all_thinking(self) -> None:
        self.define()
        self.assertEqual([self.read(2) for _ in range(3)], [[]] * 3)
        self.assertEqual((self.claude.refusals, self.claude.kept), (0, list(range(9))))

    def test_a_model_without_the_check_keeps_its_thinking_after_a_cut(self) -> None:
        self.claude.checks = False
        self.define(window=8_000)
        self.assertEqual(self.read(16), [])
        self.assertGreater(self.claude.summaries, 0)
        self.assertNotIn(0, self.claude.kept[1:])

    def test_recalled_memory_spares_the_thinking_before_it(self) -> None:
        self.define(memory={"episodic": {}})
        warnings = [self.read(1) for _ in range(5)]
        self.assertEqual([len(each) for each in warnings], [0, 0, 1, 0, 0])
        # The first turn has recalled nothing, so its two blocks stay valid.
        self.assertEqual((self.claude.refusals, self.claude.kept), (1, [0, 1] + [2, 3] * 4))

    def test_a_sliding_window_is_refused_once(self) -> None:
        self.define(memory={"conversational": {"max_turns": 2}})
        for _ in range(8):
            self.read(1)
        self.assertEqual((self.claude.refusals, self.claude.lost), (1, 0))
        self.assertNotIn(0, self.claude.kept[1::2])

    def test_thinking_is_valid_again_when_an_added_tool_is_removed(self) -> None:
        for tools in [self.look], [self.look, {**self.look, "name": "other"}], [self.look]:
            self.define(tools=tools)
            self.read(1)
        self.assertEqual((self.claude.lost, self.claude.kept), (0, [0, 1, 0, 1, 2, 3]))

    @for_each(KINDS)
    def test_a_gateway_gets_the_same_from_every_kind_of_agent(self, kind: str) -> None:
        talk, claude = self.talk(kind, primary={"context_tokens": 4_000}), ClaudeAtGateway()
        talk.model.reply_to = claude
        talk.results = {order: [page(order)] for order in range(30)}
        talk.ask("Read 12 pages.")
        talk.ask("Read 1 more.")
        self.assertGreater(claude.summaries, 1)
        self.assertEqual((claude.refusals, claude.lost), (1, 0))


if __name__ == "__main__":
    unittest.main()
