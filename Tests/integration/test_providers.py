"""Requests to hosted models against the types of their official SDKs, and context overflow on real Ollama."""

import base64
import dataclasses
import json
import subprocess
import unittest
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

import real_model
from agent_support import ORDER_SCHEMA, AgentCase, webhook_tool
from provider_replies import Event, chat, claude, gemini, responses, stream
from scripted import Request, Status

SDKS = ("openai==3.76.1", "anthropic==2.25.0", "google-genai==3.12.0")
FILES = [
    {"name": name, "media_type": media_type, "data": base64.b64encode(data).decode()}
    for name, media_type, data in [
        ("a.png", "image/png", b"\x89PNG\r\n\x1a\n"),
        ("b.pdf", "application/pdf", b"%PDF-1.4"),
    ]
]


class OfficialTypes(AgentCase):
    def violations(self, values: list[tuple[str, Any]]) -> list[str]:
        command = [real_model.python_with("provider-sdks-1", *SDKS), Path(__file__).with_name("official_types.py")]
        done = subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, timeout=300)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout.splitlines()

    def exchanges(self, reply: Callable[[str | None], list[Event]], **primary: Any) -> list[tuple[str, Any]]:
        """The requests of a session with files and a tool call and of a run with a schema, and the mock's events."""
        model = self.model(stream(reply(None)), stream(reply('{"order": 7}')))
        primary["max_tokens"] = 500
        server = self.webhook(["found"])
        # Gemini's declaration of a function has no `strict`.
        tools = [webhook_tool(server), webhook_tool(server, "exact", strict=reply is not gemini)]
        agent = self.agent(model, primary=primary, tools=tools, prompts={"system": "Help."})
        self.ask(agent, session="s", files=FILES)
        self.ask(agent, session="s")
        self.ask(self.agent(model, primary=primary, output_schema=ORDER_SCHEMA))
        self.assertEqual(len(model.requests), 4)
        for file in FILES:
            self.assertIn(file["data"], json.dumps(model.requests[0].body))
        events = [(f"{reply.__name__} event", event) for event in reply(None) + reply("text")]
        return [(reply.__name__, request.body) for request in model.requests] + events

    def test_requests_and_mocks_have_the_official_types(self) -> None:
        values = self.exchanges(chat, provider="openai") + self.exchanges(gemini)
        values += self.exchanges(responses, provider="openai_responses", parameters={"reasoning_effort": "low"})
        values += self.exchanges(claude, provider="anthropic")
        # These requests have cache breakpoints.
        values += self.exchanges(chat, provider="openai", model="gpt-6-sol")
        values += self.exchanges(responses, provider="openai_responses", model="gpt-6-sol")
        self.assertEqual(self.violations(values), [])

    def test_the_check_finds_mistakes(self) -> None:
        body = {"model": "m", "stream": True}
        wrong = [
            ("responses", {**body, "input": [], "max_tokens": 5}),
            ("responses", {**body, "input": [], "tools": [{"type": "function", "function": {"name": "f"}}]}),
            ("chat", {**body, "messages": [{"role": "tool", "content": "no id"}]}),
            ("claude", {**body, "max_tokens": 5, "messages": [{"role": "user", "content": [{"type": "thinking"}]}]}),
        ]
        self.assertEqual(len(self.violations(wrong)), len(wrong))


class RealOllama(AgentCase):
    def test_the_question_survives_a_large_tool_result(self) -> None:
        program = real_model.find_ollama()
        if program is None:
            self.skipTest("NOT TESTED HERE: neither ollama nor a conda client is in PATH")
        server = self.enterContext(real_model.serve_ollama(program, real_model.SMALL))
        prompts = []

        def post(body: dict[str, Any]) -> Status:
            request = urllib.request.Request(f"{server.endpoint}/api/chat", json.dumps(body).encode())
            try:
                with urllib.request.urlopen(request, timeout=900) as response:
                    return Status(200, response.read().decode())
            except urllib.error.HTTPError as error:
                return Status(error.code, error.read().decode())

        def relay(request: Request) -> list[Status]:
            """The 135M model cannot call tools, so the call is scripted. Ollama gets the requests with the result."""
            if not request.contents("tool"):
                call = {"function": {"name": "lookup", "arguments": {"order": 7}}}
                return [Status(200, {"message": {"tool_calls": [call]}, "done": True})]
            answer = post(request.body)
            if answer.code == 200:
                rendered = post({**request.body, "stream": False, "_debug_render_only": True})
                prompts.append(json.loads(str(rendered.body))["_debug_info"]["rendered_template"])
            return [answer]

        result = "It left on Monday. " + "The parcel is still on its way to the customer. " * 460
        model, question = self.model(relay), "Where is my green bicycle?"
        primary = {**dataclasses.asdict(server), "endpoint": model.url, "max_tokens": 8}
        primary["parameters"] = {"num_ctx": 2048, "num_thread": 1}
        agent = self.agent(model, primary=primary, tools=[webhook_tool(self.webhook([result]))], partial_answers=True)
        run = list(self.events(self.start(agent, question)))[-1].data
        self.assertEqual(run["status"], "completed", run)
        self.assertRegex(model.requests[-1].contents("tool")[0], r"recall.* the offset \d+")
        self.assertIn(question, prompts[-1])
        self.assertIn("It left on Monday.", prompts[-1])


if __name__ == "__main__":
    unittest.main()
