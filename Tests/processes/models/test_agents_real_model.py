"""An agent against a real llama.cpp server. The 135M model proves the protocol; it is too small to reason."""

import dataclasses
import json
import unittest

from agent_support import AgentCase

# isort: split
import real_model
from agent_client import apply, streamed_text


class RealModel(AgentCase):
    @classmethod
    def setUpClass(cls):
        program = real_model.find_llama_server()
        if program is None:
            raise unittest.SkipTest("NOT TESTED HERE: neither llama-server nor a conda client is in PATH")
        cls.server = cls.enterClassContext(real_model.serve_llama([program], real_model.SMALL))
        super().setUpClass()

    def real_agent(self, name, **spec):
        primary = {**dataclasses.asdict(self.server), "parameters": {"temperature": 0, "max_tokens": 40}}
        spec = {"model": {"primary": primary}, "partial_answers": True, **spec}
        document = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": name}, "spec": spec}
        apply(self.nodes, name, json.dumps(document))
        return name

    def test_an_answer_streams_and_the_session_reaches_the_model(self):
        agent, question = self.real_agent("geographer"), "What is the capital of France?"
        events = list(self.stream(f"/v1/agents/{agent}/run", {"input": question, "session": "s"}))
        run = events[-1].data
        self.assertEqual(run["status"], "completed", run)
        self.assertIn("Paris", run["output"])
        self.assertGreater(sum(event.name == "chunk" for event in events), 1)
        self.assertEqual(streamed_text(events, run["id"]), {"model#0": run["output"]})
        self.assertGreater(run["usage"]["tokens_out"], 1)
        again = self.ask(agent, question, session="s")
        self.assertGreater(again["usage"]["tokens_in"], run["usage"]["tokens_in"] + run["usage"]["tokens_out"])

    def test_the_server_enforces_the_output_schema(self):
        schema = {"type": "object", "properties": {"city": {"enum": ["Paris", "Rome"]}}, "required": ["city"]}
        agent = self.real_agent("chooser", output_schema={**schema, "additionalProperties": False})
        self.assertIn(self.ask(agent, "Name a city.")["output"], [{"city": "Paris"}, {"city": "Rome"}])

    def test_input_beyond_the_context_is_named_as_the_cause(self):
        run = self.ask(self.real_agent("reader"), "one two three " * 3000, status="failed")
        self.assertEqual(run["error"]["code"], "model_context_length")


if __name__ == "__main__":
    unittest.main()
