"""The Python examples, each served by a worker as `meshnode dev` starts it."""

import pathlib

from agent_support import AgentCase
from sdk_support import start_worker

EXAMPLES = pathlib.Path(__file__).resolve().parents[3] / "cluster/examples"


class Examples(AgentCase):
    def serve_example(self, name):
        (file,) = (EXAMPLES / name).glob("*.py")
        return start_worker(self.mesh, [self.node], file)

    def children(self, run):
        return [self.get(f"/v1/runs/{step['child']}")["agent"] for step in run["steps"] if step["child"]]

    def test_the_editor_revises_until_the_critic_is_content(self):
        self.serve_example("evaluator-optimizer")
        run = self.ask("edit", "We really utilize a very large number of tools in order to ship.")
        self.assertEqual(run["output"], "We use many tools to ship.")
        self.assertEqual(self.children(run), ["critic", "reviser", "critic", "reviser", "critic"])

    def test_the_orchestrator_gives_each_file_to_a_worker(self):
        self.serve_example("orchestrator")
        run = self.ask("survey", "json, csv")
        self.assertRegex(run["output"], r"json/decoder\.py: \d+ of \d+ functions documented")
        self.assertIn("csv.py: ", run["output"])
        self.assertEqual(self.children(run), ["examine"] * len(run["output"].splitlines()))
        self.assertIn("no Python source for 'nope'", self.ask("survey", "nope", status="failed")["error"]["message"])

    def test_the_verdict_of_the_debate_follows_the_wishes(self):
        self.serve_example("debate")
        lines = self.ask("debate", "What matters to me is comfort and the climate.")["output"].splitlines()
        self.assertEqual(len(set(lines)), 7)
        self.assertEqual(lines[-1], "Verdict: take the train.")
        self.assertIn("take the coach", self.ask("debate", "Only the price.")["output"])

    def test_a_document_passes_through_the_kv_pipeline(self):
        self.serve_example("kv-pipeline")
        run = self.ask("submit", "It rains. A mesh runs agents. The agents survive when a node of the mesh fails.")
        self.assertEqual(run["output"], "A mesh runs agents. [mesh, agents]")
