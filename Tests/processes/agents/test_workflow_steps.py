"""Workflows and chains take the steps that 67b6fa7 recorded, so that its open runs continue.

The fixture has each step's key with its name and its input, of which a journal stores a digest. To check the fixture
itself, run `test_steps_are_those_of_the_release` with that release as MESHNODE.
"""

import json
import unittest
from pathlib import Path
from typing import Any

from agent_support import AgentCase

# isort: split
import agent_client
from scripted import echo

CASES = json.loads((Path(__file__).parents[2] / "fixtures/workflow-steps.json").read_text())


def document(kind: str, name: str, **spec: Any) -> str:
    return json.dumps({"apiVersion": "meshnode/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})


class WorkflowSteps(AgentCase):
    def steps_of(self, agent: str) -> dict[str, list[Any]]:
        """Runs the agent, and agrees to every question that does not expire."""
        path = f"/v1/runs/{self.start(agent, 'hi')}"
        answered: set[str] = set()

        def ended() -> bool:
            run = self.get(path)
            for question in run["questions"]:
                if not question["deadline"] and question["id"] not in answered:
                    answered.add(question["id"])
                    self.request("POST", f"{path}/resume", {"question": question["id"], "by": "ann", "input": True})
            return run["status"] in agent_client.FINAL_EVENTS

        def given(step: dict[str, Any]) -> Any:
            if step["child"]:
                return self.get(f"/v1/runs/{step['child']}")["input"]
            return step.get("question", {}).get("schema")

        self.node.wait_until(f"{agent} ends", ended)
        return {step["key"]: [step["name"], given(step)] for step in self.get(path)["steps"]}

    def test_steps_are_those_of_the_release(self) -> None:
        for name, flow in ("echo", []), ("bad", {"fail": "it broke"}):
            agent_client.apply(self.nodes, name, document("Flow", name, flow=flow))
        for name, case in CASES.items():
            with self.subTest(name):
                if "steps" in case:
                    agent_client.apply(self.nodes, name, document("Workflow", name, steps=case["steps"]))
                else:
                    self.agent(self.model(echo), name, chain={"mode": name, "on_complete": case["on_complete"]})
                self.assertEqual(self.steps_of(name), case["recorded"])

    def test_ignored_fields_get_a_warning(self) -> None:
        steps = [{"name": "hold", "wait": {"resume_key": "order"}}]
        result = self.node.command("apply", "-f", "-", input=document("Workflow", "keyed", steps=steps))
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertIn("wait.resume_key is not supported, and is ignored", result.stderr)

    def test_a_condition_or_a_timeout_without_an_effect_is_refused(self) -> None:
        for step, cause in [
            ({"approval": {}, "when": "trigger.amount > 100"}, "has no {{ }}"),
            ({"switch": [{"when": "trigger.amount > 100", "goto": "end"}]}, "has no {{ }}"),
            ({"wait": {}, "timeout_seconds": 5}, "move it into wait"),
            ({"parallel": [{"name": "a", "agent": "x"}], "retry": {"max_attempts": 2}}, "the steps inside"),
        ]:
            with self.subTest(step):
                steps = [{"name": "first", **step}, {"name": "end", "agent": "x"}]
                result = self.node.command("apply", "-f", "-", input=document("Workflow", "idle", steps=steps))
                self.refuse(result, 1, cause)

    def test_a_workflow_is_drawn_from_its_steps(self) -> None:
        steps = [{"name": "a", "agent": "x"}, {"name": "b", "approval": {"on_reject": "a"}}]
        text = document("Workflow", "drawn", steps=steps)
        self.assertIn('n2 -->|"reject"| n1\n', self.node.command("flow", "draw", "-", input=text).stdout)
        printed = self.node.command("flow", "draw", "-", "--format", "json", input=text).stdout
        self.assertEqual(json.loads(printed), {"steps": steps})


if __name__ == "__main__":
    unittest.main()
