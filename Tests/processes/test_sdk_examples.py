"""The Python examples, each served by a worker as `meshnode dev` starts it."""

import pathlib

from agent_support import AgentCase
from sdk_support import start_worker

EXAMPLES = pathlib.Path(__file__).resolve().parents[2] / "cluster/examples"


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

    def test_a_large_refund_is_paid_only_after_an_approval(self):
        worker = self.serve_example("approval")
        self.assertEqual(self.ask("refund", {"order": 1, "amount": 20})["output"], "Refunded 20.00.")
        answers = {
            2: ({"input": True}, "Refunded 250.00."),
            3: ({"input": False, "by": "ann", "comment": "too late"}, "Rejected by ann: too late"),
        }
        for order, (answer, output) in answers.items():
            run = self.ask("refund", {"order": order, "amount": 250}, status="input_required")
            self.assertEqual(run["question"]["prompt"], f"Refund 250.00 for order {order}?")
            self.assertNotIn(f"order {order}", worker.text())
            self.request("POST", f"/v1/runs/{run['id']}/resume", answer)
            self.assertEqual(self.wait_run(run["id"])["output"], output)
        self.assertEqual([worker.text().count(f"for order {order} ") for order in (1, 2, 3)], [1, 1, 0])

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
