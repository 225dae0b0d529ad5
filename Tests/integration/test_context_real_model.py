"""A session with a real llama.cpp, whose context has 2,048 tokens, goes on through several cuts.

The 135M model proves that the estimates hold for a real tokenizer; it is too small to write a good summary.
"""

import dataclasses
import json
import sys
import unittest
from urllib.parse import quote

from agent_support import AgentCase

# isort: split
import real_model
from agent_client import apply

CONTEXT_TOKENS, TURNS = 2048, 22
TOWNS = ["Bergen", "Lisbon", "Krakow", "Ghent", "Turin", "Tartu", "Graz"]


def report(day):
    """About 170 tokens."""
    return (
        f"Here is my diary for day {day}. I took the early train to {TOWNS[day % len(TOWNS)]}, and the ticket cost "
        f"{17 + 3 * day} euros. The station was crowded, so I walked along the river to the old town, where a market "
        "was selling cheese, flowers and second-hand books. I had soup in a small restaurant behind the cathedral, "
        "and the owner told me about the flood that had once reached the second floor. In the afternoon I visited "
        "the museum of clocks, climbed the tower, and wrote three postcards to my sister. It began to rain at five, "
        f"so I went back to the hotel, where I have room {100 + 7 * day}. My feet hurt, but it was a good day. "
        "Tomorrow I want to get up early again. Please answer in one sentence: what did I see today?"
    )


class SmallContext(AgentCase):
    @classmethod
    def setUpClass(cls):
        program = real_model.find_llama_server()
        if program is None:
            raise unittest.SkipTest("NOT TESTED HERE: neither llama-server nor a conda client is in PATH")
        cls.server = cls.enterClassContext(real_model.serve_llama([program], real_model.SMALL, CONTEXT_TOKENS))
        super().setUpClass()

    def step(self, run, step):
        return self.get(f"/v1/runs/{run['id']}/steps/{quote(step['key'], safe='')}")

    def converse(self, name, **fields):
        """The number of requests that the server has refused."""
        primary = {**dataclasses.asdict(self.server), "parameters": {"temperature": 0, "max_tokens": 80}, **fields}
        spec = {"model": {"primary": primary}, "partial_answers": True}
        document = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": name}, "spec": spec}
        apply(self.nodes, name, json.dumps(document))
        texts = ["My name is Marta, and I am allergic to peanuts.", *map(report, range(1, TURNS))]
        runs = [self.ask(name, text, session="s") for text in texts]

        cuts = [self.step(run, step) for run in runs for step in run["steps"] if step["kind"] == "cut"]
        asked = [self.step(run, step) for run in runs for step in run["steps"] if step["kind"] == "model"]
        summaries = [cut["output"]["summary"] for cut in cuts]
        print("", *(f"{name}: {summary!r}" for summary in summaries), sep="\n", file=sys.stderr)
        self.assertIn(len(cuts), range(2, TURNS // 3))
        self.assertTrue(all(summaries) and all(run["output"] for run in runs))
        self.assertIn(summaries[-1], asked[-1]["input"]["messages"][0]["content"])
        self.assertEqual([text for role, text in self.conversation(name, "s") if role == "user"], texts)
        return sum(bool(each.get("error")) for step in asked for each in step["tries"])

    def test_a_given_window(self):
        self.assertEqual(self.converse("given", context_tokens=CONTEXT_TOKENS), 0)


if __name__ == "__main__":
    unittest.main()
